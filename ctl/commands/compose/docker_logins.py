"""Reads the logins that `docker login` and `podman login` keep on this machine, in files or in credential helpers."""

import codecs
import json
import re
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from cloudless.core.syntax.registry_credentials import CONFIG_BYTES_MAX, DOCKER_HUB, canonical, parse
from cloudless.errors import FailedPrecondition
from cloudless.host import portable

_HUB_SERVER: Final = "https://index.docker.io/v1/"  # the key under which Docker stores the login of its Hub
_HELPER_S: Final = 120.0  # it may ask to unlock a keyring
# Both are part of the protocol of docker-credential-helpers.
_NOT_FOUND, _IDENTITY_USER = b"credentials not found in native keychain", "<token>"


@dataclass(frozen=True, slots=True)
class Login:
    """Describes a place that may have a login. `is_listed` is false if only the default helper can tell."""

    file: Path
    server: str
    helper: str
    is_listed: bool
    auths: Mapping[str, Any] = field(repr=False)

    def read(self, environment: Mapping[str, str]) -> bytes | None:
        """Returns a config.json with only this registry, or None if it has no login. Raises FailedPrecondition."""
        auths = self._from_helper(environment) if self.helper else self.auths
        if (found := parse(data := json.dumps({"auths": auths}, sort_keys=True).encode())) is None:
            raise _unreadable(f"the login for {self.server} in {self.file} is malformed")
        return data if found else None

    def _from_helper(self, environment: Mapping[str, str]) -> Mapping[str, object]:
        """Returns the `auths` entry from the credential helper, whose output is never shown: it may hold the
        password."""
        if not re.fullmatch(r"[\w.-]+", self.helper):
            raise _unreadable(f"{self.file} names an invalid credential helper")
        program = f"docker-credential-{self.helper}"
        try:
            done = subprocess.run(
                [program, "get"], input=self.server.encode(), capture_output=True, env=environment, timeout=_HELPER_S
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise _unreadable(f"cannot run {program}: {getattr(error, 'strerror', 'it does not answer')}") from None
        if done.stdout.strip() == _NOT_FOUND:
            return {}
        if done.returncode or (answer := _parse_json_object(done.stdout)) is None:
            raise _unreadable(f"{program} gave no login for {self.server} (exit status {done.returncode})")
        user, secret = answer.get("Username", ""), answer.get("Secret", "")
        entry = {"identitytoken": secret} if user == _IDENTITY_USER else {"username": user, "password": secret}
        return {self.server: entry}


def find(environment: Mapping[str, str], registry: str) -> Iterator[Login]:
    """Yields the places that may have a login, in order of preference. Runs no helper. Raises FailedPrecondition."""
    for file in _config_paths(environment):
        config = _read_config(file)
        auths, helpers = (_of_registry(config.get(key), registry) for key in ("auths", "credHelpers"))
        helper = str(next(iter(helpers.values()), config.get("credsStore")) or "")
        server = next(iter(helpers or auths), _HUB_SERVER if registry == DOCKER_HUB else registry)
        if auths or helper:
            yield Login(file, server, helper, bool(auths or helpers), auths)


def _of_registry(section: Any, registry: str) -> dict[str, object]:
    """Returns the entries of a config section that belong to the registry, shortest key first.

    It leaves out the tokens that Docker keeps below the Hub's key, because a pull needs none of them.
    """
    keys = sorted(section, key=len) if isinstance(section, dict) else []
    own = (key for key in keys if canonical(key).partition("/")[0] == registry)
    return {key: section[key] for key in own if key == _HUB_SERVER or not key.startswith(_HUB_SERVER)}


def _config_paths(environment: Mapping[str, str]) -> list[Path]:
    """Returns the possible paths of Docker's and Podman's login files in order, existing or not."""
    places = (
        ("REGISTRY_AUTH_FILE", ""),
        ("DOCKER_CONFIG", "config.json")
        if environment.get("DOCKER_CONFIG")
        else (portable.HOME, ".docker/config.json"),
        ("XDG_RUNTIME_DIR", "containers/auth.json"),
        (portable.HOME, ".config/containers/auth.json"),
    )
    return [Path(environment[variable], below) for variable, below in places if environment.get(variable)]


def _read_config(file: Path) -> dict[str, object]:
    """Returns the file's JSON object, or {} if it is missing or blank; raises if unreadable or invalid."""
    try:
        with file.open("rb") as opened:
            data = opened.read(CONFIG_BYTES_MAX + 1)
    except FileNotFoundError, NotADirectoryError:
        return {}
    except OSError as error:
        raise _unreadable(f"cannot read {file}: {error.strerror}") from None
    if (config := _parse_json_object(data if data.removeprefix(codecs.BOM_UTF8).strip() else b"{}")) is None:
        raise _unreadable(f"{file} is not a JSON object of at most {CONFIG_BYTES_MAX >> 20} MiB")
    return config


def _parse_json_object(data: bytes) -> dict[str, object] | None:
    """Returns the decoded JSON object, or None if the data is too large, invalid or no object."""
    try:
        found = json.loads(data) if len(data) <= CONFIG_BYTES_MAX else None
    except ValueError, RecursionError:
        return None
    return found if isinstance(found, dict) else None


def _unreadable(what: str) -> FailedPrecondition:
    """Returns the `LoginUnreadable` error with the given message."""
    remedy = "run `docker login` again, or name the credentials under x-cloudless.registries"
    return FailedPrecondition(what, reason="LoginUnreadable", remedy=remedy)

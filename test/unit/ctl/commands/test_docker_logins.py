"""The logins of the user's Docker, from its file and from credential helpers."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from cloudless.core.syntax.registry_credentials import Credential, parse
from cloudless.ctl.commands.compose import docker_logins
from cloudless.errors import FailedPrecondition

HUB = "https://index.docker.io/v1/"
HELPER = f"""#!/bin/sh
read -r server
case "$1 $server" in
"get {HUB}") echo '{{"Username": "hub", "Secret": "hunter2"}}';;
"get azure.example") echo '{{"Username": "<token>", "Secret": "hunter2"}}';;
"get broken.example") echo hunter2; exit 3;;
*) echo "credentials not found in native keychain"; exit 1;;
esac
"""


def logins(home: Path, config: Any, registry: str) -> dict[str, Credential]:
    (home / "config.json").write_text(json.dumps(config))
    (home / "docker-credential-test").write_text(HELPER)
    (home / "docker-credential-test").chmod(0o755)
    environment = {"DOCKER_CONFIG": str(home), "PATH": str(home)}
    found = [each.read(environment) for each in docker_logins.find(environment, registry)]
    return {scope: login for each in found if each for scope, login in (parse(each) or {}).items()}


@pytest.mark.parametrize(
    ("config", "registry", "wanted"),
    [
        ({"auths": {k: {"auth": "YTpi"} for k in (HUB, f"{HUB}refresh-token", "a.io")}}, "docker.io", ("a", "b")),
        ({"auths": {"a.io": {"auth": "YTpi"}}}, "a.io:5000", None),
        ({"auths": {HUB: {}}, "credsStore": "test"}, "docker.io", ("hub", "hunter2")),
        ({"credsStore": "test"}, "docker.io", ("hub", "hunter2")),
        ({"credsStore": "test"}, "a.io", None),
        ({"credsStore": "absent", "credHelpers": {"azure.example": "test"}}, "azure.example", ("", "", "hunter2")),
    ],
)
def test_only_the_login_of_the_registry_is_read(tmp_path: Path, config: Any, registry: str, wanted: Any) -> None:
    assert logins(tmp_path, config, registry) == ({registry: Credential(*wanted)} if wanted else {})


@pytest.mark.parametrize(
    "config",
    ["hunter2", {"auths": {"broken.example": "hunter2"}}, *({"credsStore": n} for n in ("test", "no", "../a"))],
)
def test_an_error_never_shows_the_password(tmp_path: Path, config: Any) -> None:
    with pytest.raises(FailedPrecondition) as raised:
        logins(tmp_path, config, "broken.example")
    assert "hunter2" not in str(raised.value)

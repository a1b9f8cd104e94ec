"""Finds the passwords that a spec has as plain text: in variables, command lines, probes and hooks.

Compose projects keep passwords in `.env`, and interpolation turns them into plain values of the spec. Nothing tells
which values came from there, and masking all of them would destroy ordinary output, so this goes by their names.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Final
from urllib.parse import unquote

from cloudless.core.remembered import remembered
from cloudless.core.spec import Container, Hook, PreStop, Probe, WorkloadSpec, all_containers

_VARIABLE_LENGTH_MAX: Final = 2048
_WITHIN_LENGTH_MIN: Final = 8
_WITHIN_SECRET_MAX: Final = 16_384
_ENDING: Final = r"(?:pass(?:wd|word|phrase)?|pwd|[_-]pw|secret|token|key(?:_base)?|salt|credentials?)"
# Also with a suffix that tells several apart, as in DB_PASSWORD_2 and JWT_SECRET_OLD.
_SUFFIX: Final = r"(?:[_-]?v?[0-9]{1,3}|[_-](?:old|new|previous|root|admin|value|hash|b64|base64|prod))?"
_NAME: Final = re.compile(rf"(?:{_ENDING}|[_-]auth|authorization){_SUFFIX}\Z", re.IGNORECASE)
_VALUE: Final = r"""(?:"([^"]{1,1024})"|'([^']{1,1024})'|([^\s;&"']+))"""
# `password=VALUE` in an option or a connection string, and `--password VALUE` in a script.
_INLINE: Final = re.compile(rf"(?:{_ENDING}=|(?<!\S)-[\w.-]{{0,64}}?{_ENDING} +){_VALUE}", re.IGNORECASE)
_IN_URL: Final = re.compile(r"://[^\s:/@]{0,256}:([^\s/]{1,1024})@")
_LOGIN_IN_URL: Final = re.compile(r"://([^\s:/@]{0,256}):([^\s/]{1,1024})@")
_TOKEN_IN_URL: Final = re.compile(r"://([^\s:/@]{16,1024})@")
_IN_HEADER: Final = re.compile(r"\b(?:Bearer|Basic) +([\w.~+/=-]{8,4096})")
# The short options of the clients that health checks run.
_OF_CLIENT: Final = re.compile(
    rf"(?:\b(?:mysql|mariadb)[^|;&]{{0,256}}? -p|\b(?:redis|valkey)-cli[^|;&]{{0,256}}? -a +"
    rf"|\bcurl[^|;&]{{0,256}}? (?:-u|--user) +[^\s:]{{1,256}}:){_VALUE}"
)
# A switch, an option, a shell's variable or a path.
_NO_PASSWORD: Final = re.compile(
    r"(?i:true|false|none|null|enabled|disabled|required|basic)|--[a-z-]+|\$[{(]?[A-Z0-9_]+[})]?|/[a-z0-9_./-]+"
)


@remembered
def passwords_in(spec: WorkloadSpec) -> frozenset[bytes]:
    """Returns the plain-text passwords in all containers and the pre-stop hook, as bytes."""
    found = (value for container in all_containers(spec) for value in _passwords(container, spec.termination.pre_stop))
    return frozenset(value.encode(errors="replace") for value in found)


def _passwords(container: Container, hook: PreStop | None) -> set[str]:
    """Returns a container's passwords, except a default such as `postgres` that is also the image's or a user's name:
    masking those would reveal it."""
    public = {variable.value for variable in container.env if variable.name.upper().endswith(("USER", "USERNAME"))}
    public.update(re.split("[/:@]", container.image))
    return {text for text in _candidates(container, hook) if text not in public and not _NO_PASSWORD.fullmatch(text)}


def _candidates(container: Container, hook: PreStop | None) -> Iterator[str]:
    """Yields the strings that look like passwords in a container's variables, commands, probes and hooks."""
    checks = (container.startup_probe, container.liveness_probe, container.readiness_probe)
    probes: list[Probe | Hook | PreStop] = [*filter(None, checks), *container.post_start, *container.pre_stop]
    probes += [hook] if hook else []
    commands = [(*container.process, *container.command, *container.args)]
    commands += [probe.exec.command for probe in probes if probe.exec]
    commands += [container.health_check.command] if container.health_check else []
    named = [(variable.name, variable.value) for variable in container.env]
    named += [header for probe in probes if probe.http for header in probe.http.headers.items()]
    named += [pair for words in commands for pair in pairwise(words) if pair[0].startswith("-")]
    yield from _passwords_in_pairs([*named, *(("", word) for words in commands for word in words)])
    yield from ("".join(groups) for words in commands for groups in _OF_CLIENT.findall(" ".join(words)))


def _passwords_in_pairs(named: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yields the passwords and tokens in named values, found by the name or by the value's form."""
    for name, text in named:
        yield from [text] if _NAME.search(name) else ()
        yield from ("".join(groups) for groups in _INLINE.findall(text))
        yield from (form for password in _IN_URL.findall(text) for form in (password, unquote(password)))
        yield from (*_TOKEN_IN_URL.findall(text), *_IN_HEADER.findall(text))


def passwords_among(variables: Iterable[tuple[str, str]]) -> frozenset[bytes]:
    """Returns the passwords in the entries of config maps. Long entries are files, which are not searched."""
    found = _passwords_in_pairs(entry for entry in variables if len(entry[1]) <= _VARIABLE_LENGTH_MAX)
    return frozenset(password.encode(errors="replace") for password in found if not _NO_PASSWORD.fullmatch(password))


def passwords_within(secrets: Iterable[bytes]) -> frozenset[bytes]:
    """Returns the passwords inside secrets that are a URL or JSON, as connections are. It omits a short one, or one
    that is also the user's name: that is a default such as `airflow`, which ordinary output is full of."""
    texts = (secret.decode(errors="replace") for secret in secrets if len(secret) <= _WITHIN_SECRET_MAX)
    found = {password for text in texts for password in _within("", text) if len(password) >= _WITHIN_LENGTH_MIN}
    return frozenset(password.encode(errors="replace") for password in found if not _NO_PASSWORD.fullmatch(password))


def _within(name: str, value: object, depth: int = 4) -> Iterator[str]:
    """Yields the passwords in a string or nested mapping. It parses JSON within JSON, as in a connection's `extra`."""
    if isinstance(value, dict) and depth:
        yield from (password for key, item in value.items() for password in _within(key, item, depth - 1))
    elif isinstance(value, str):
        logins = [password for user, password in _LOGIN_IN_URL.findall(value) if password != user]
        inline = ["".join(groups) for groups in _INLINE.findall(value)]
        yield from (form for password in (*logins, *inline) for form in (password, unquote(password)))
        yield from [value] if _NAME.search(name) else ()
        if value.lstrip().startswith("{"):
            with contextlib.suppress(ValueError, RecursionError):
                yield from _within("", json.loads(value), depth)

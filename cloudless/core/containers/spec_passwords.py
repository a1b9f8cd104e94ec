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
    found = (value for each in all_containers(spec) for value in _passwords(each, spec.termination.pre_stop))
    return frozenset(value.encode(errors="replace") for value in found)


def _passwords(container: Container, hook: PreStop | None) -> set[str]:
    """Without a default such as `postgres` that is also the image's or a user's name: masking those would reveal it."""
    public = {each.value for each in container.env if each.name.upper().endswith(("USER", "USERNAME"))}
    public.update(re.split("[/:@]", container.image))
    return {each for each in _candidates(container, hook) if each not in public and not _NO_PASSWORD.fullmatch(each)}


def _candidates(container: Container, hook: PreStop | None) -> Iterator[str]:
    checks = (container.startup_probe, container.liveness_probe, container.readiness_probe)
    probes: list[Probe | Hook | PreStop] = [*filter(None, checks), *container.post_start, *container.pre_stop]
    probes += [hook] if hook else []
    commands = [(*container.process, *container.command, *container.args)]
    commands += [each.exec.command for each in probes if each.exec]
    commands += [container.health_check.command] if container.health_check else []
    named = [(each.name, each.value) for each in container.env]
    named += [header for each in probes if each.http for header in each.http.headers.items()]
    named += [pair for words in commands for pair in pairwise(words) if pair[0].startswith("-")]
    yield from _among([*named, *(("", word) for words in commands for word in words)])
    yield from ("".join(groups) for words in commands for groups in _OF_CLIENT.findall(" ".join(words)))


def _among(named: Iterable[tuple[str, str]]) -> Iterator[str]:
    for name, text in named:
        yield from [text] if _NAME.search(name) else ()
        yield from ("".join(groups) for groups in _INLINE.findall(text))
        yield from (form for each in _IN_URL.findall(text) for form in (each, unquote(each)))
        yield from (*_TOKEN_IN_URL.findall(text), *_IN_HEADER.findall(text))


def passwords_among(variables: Iterable[tuple[str, str]]) -> frozenset[bytes]:
    """For the entries of config maps. Long ones are files, which are not searched."""
    found = _among(each for each in variables if len(each[1]) <= _VARIABLE_LENGTH_MAX)
    return frozenset(each.encode(errors="replace") for each in found if not _NO_PASSWORD.fullmatch(each))


def passwords_within(secrets: Iterable[bytes]) -> frozenset[bytes]:
    """Those in secrets that are a URL or JSON, as connections are. A short one, or one that is also the user's name, is
    a default such as `airflow`, which ordinary output is full of."""
    texts = (each.decode(errors="replace") for each in secrets if len(each) <= _WITHIN_SECRET_MAX)
    found = {each for text in texts for each in _within("", text) if len(each) >= _WITHIN_LENGTH_MIN}
    return frozenset(each.encode(errors="replace") for each in found if not _NO_PASSWORD.fullmatch(each))


def _within(name: str, value: object, depth: int = 4) -> Iterator[str]:
    """The `extra` of a connection is JSON within JSON."""
    if isinstance(value, dict) and depth:
        yield from (found for key, each in value.items() for found in _within(key, each, depth - 1))
    elif isinstance(value, str):
        logins = [each for user, each in _LOGIN_IN_URL.findall(value) if each != user]
        inline = ["".join(groups) for groups in _INLINE.findall(value)]
        yield from (form for each in (*logins, *inline) for form in (each, unquote(each)))
        yield from [value] if _NAME.search(name) else ()
        if value.lstrip().startswith("{"):
            with contextlib.suppress(ValueError, RecursionError):
                yield from _within("", json.loads(value), depth)

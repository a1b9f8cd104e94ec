"""Finds the passwords in a Compose service's variables and command line.

Compose projects keep passwords in `.env`, and interpolation turns them into plain values of the spec. A node cannot
tell which values came from there, and masking all of them would destroy ordinary output, so it goes by their names.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Final
from urllib.parse import unquote

from cloudless.core.remembered import remembered
from cloudless.core.spec import Container, Substitution, WorkloadSpec, all_containers

_ENDING: Final = r"(?:pass(?:wd|word|phrase)?|pwd|[_-]pw|secret|token|key(?:_base)?|salt|credentials?)"
_NAME: Final = re.compile(rf"{_ENDING}\Z", re.IGNORECASE)
_VALUE: Final = r"""(?:"([^"]{1,1024})"|'([^']{1,1024})'|([^\s;&"']+))"""
# `password=VALUE` in an option or a connection string, and `--password VALUE` in a script.
_INLINE: Final = re.compile(rf"(?:{_ENDING}=|(?<!\S)-[\w.-]{{0,64}}?{_ENDING} +){_VALUE}", re.IGNORECASE)
_IN_URL: Final = re.compile(r"://[^\s:/@]{0,256}:([^\s/]{1,1024})@")
# A switch, an option, a shell's variable or a path.
_NO_PASSWORD: Final = re.compile(r"(?i:true|false|none|null)|--[a-z-]+|\$\{?[A-Z_]+\}?|/[a-z0-9_./-]+")


@remembered
def passwords_in(spec: WorkloadSpec) -> frozenset[bytes]:
    translated = (each for each in all_containers(spec) if each.substitution is Substitution.NONE)
    return frozenset(value.encode() for each in translated for value in _passwords(each))


def _passwords(container: Container) -> set[str]:
    """Without a default such as `postgres` that is also the image's or a user's name: masking those would reveal it."""
    public = {each.value for each in container.env if each.name.upper().endswith(("USER", "USERNAME"))}
    public.update(re.split("[/:@]", container.image))
    return {each for each in _candidates(container) if each not in public and not _NO_PASSWORD.fullmatch(each)}


def _candidates(container: Container) -> Iterator[str]:
    words = (*container.command, *container.args)
    yield from (each.value for each in container.env if _NAME.search(each.name))
    yield from (value for option, value in pairwise(words) if option.startswith("-") and _NAME.search(option))
    for text in (*words, *(each.value for each in container.env)):
        yield from ("".join(groups) for groups in _INLINE.findall(text))
        yield from (form for each in _IN_URL.findall(text) for form in (each, unquote(each)))

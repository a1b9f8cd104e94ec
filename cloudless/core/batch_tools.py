"""Lists the programs that every node gives to the items of a batch, besides Python."""

from __future__ import annotations

from typing import Final

_NAMES: Final = """
    sh bash [ awk base64 basename bc bzip2 cat chmod cksum cmp comm cp cut date dd df diff dirname du echo env expr
    factor false find fold grep gunzip gzip head hostname id join ln ls md5sum mkdir mkfifo mktemp mv nl nproc od
    paste printenv printf pwd readlink realpath rev rm rmdir sed seq sha1sum sha256sum sha512sum shuf sleep sort split
    stat tac tail tar tee test timeout touch tr true truncate uname uniq wc which xargs xz yes zcat
"""
TOOLS: Final = tuple(_NAMES.split())
# These sort, match or format by the locale. The others need only its encoding.
_OF_LOCALE: Final = "awk bash comm date df diff du expr grep join ls printf sed seq sort stat uniq"
LOCALE_TOOLS: Final = tuple(_OF_LOCALE.split())

"""Chooses the packages of conda-forge for the programs that a command runs, and for the libraries of its R scripts.

These are wishes: a batch runs without one that conda-forge lacks, because a node may have the program.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from cloudless.batch.software import calls
from cloudless.core.batch_tools import TOOLS

_NAME: Final = re.compile(r"[A-Za-z0-9][\w.-]{0,60}")
_OF_SHELL: Final = """
    alias break case cd command continue declare done esac eval exec exit export fi for function getopts hash kill let
    local mapfile popd pushd read readonly return select set shift shopt source time times trap type ulimit umask unset
    wait python python3
"""
_ON_NODES: Final = frozenset((*TOOLS, *_OF_SHELL.split()))
_PROGRAMS: Final = {
    "coreutils": "b2sum base32 expand fmt install nice nohup numfmt sha224sum sha384sum stdbuf tsort unexpand whoami",
    "ffmpeg": "ffmpeg ffprobe",
    "gdal": "gdalinfo gdal_translate gdalwarp gdaldem ogr2ogr ogrinfo",
    "ghostscript": "gs ps2pdf",
    "graphviz": "dot neato",
    "imagemagick": "convert magick mogrify identify montage composite",
    "libflac": "flac metaflac",
    "libjpeg-turbo": "cjpeg djpeg jpegtran",
    "libwebp": "cwebp dwebp",
    "libxml2": "xmllint",
    "libxslt": "xsltproc",
    "nodejs": "node npm npx",
    "openjdk": "java",
    "poppler": "pdftotext pdftoppm pdfinfo pdfimages pdftocairo pdftohtml pdfunite pdfseparate",
    "r-base": "R Rscript",
    "ripgrep": "rg",
    "ruby": "ruby",
    "sox": "sox soxi",
    "sqlite": "sqlite3",
}
PACKAGES: Final = {program: package for package, programs in _PROGRAMS.items() for program in programs.split()}
# The command that prints the user's version of a package, and the part of that version which is asked for.
_VERSIONS: Final = {
    "ffmpeg": ("ffmpeg -version", r"([0-9]+)\.[0-9]"),
    "nodejs": ("node --version", r"([0-9]+)\.[0-9]"),
    "r-base": ("Rscript --version", r"([0-9]+\.[0-9]+)"),
    "ruby": ("ruby --version", r"([0-9]+\.[0-9]+)"),
}
_R_LIBRARY: Final = re.compile(r"""\b(?:library|require(?:Namespace)?)\(\s*["']?([\w.]+)["']?\s*[,)]|\b([\w.]+)::""")
_OF_R: Final = "base compiler datasets graphics grdevices grid methods parallel splines stats stats4 tcltk tools utils"


def of_calls(found: Sequence[calls.Call], *, only_known: bool) -> tuple[str, ...]:
    """Returns the match specs for these calls. With `only_known`, a program may come from another list, so no package
    is taken only because it has the program's name."""
    wished = [f"r-{name}" for call in found if call.name in ("R", "Rscript") for name in _r_libraries(call)]
    for name, is_typed in {(call.name, call.is_typed) for call in found}:
        if name in PACKAGES or not only_known:
            wished.append(spec_for(name, may_lack=is_typed))
    return tuple(sorted(set(filter(None, wished))))


def spec_for(program: str, *, may_lack: bool = False) -> str:
    """Returns the match spec that brings a program, or "". A package of the same name counts only if the user has
    installed such a program or, with `may_lack`, has none. A user's own program must not be replaced by a namesake."""
    if program in _ON_NODES or not _NAME.fullmatch(program):
        return ""
    if series := re.fullmatch(r"python(3\.[0-9]+)", program):
        return f"python {series[1]}.*"
    if package := PACKAGES.get(program):
        return package + _version_of(package)
    if (path := shutil.which(program)) is None:
        return program.lower() if may_lack else ""
    place = Path(path).absolute().parent
    is_own = any(map(place.is_relative_to, (Path.home(), Path.cwd()))) and not (place / "../conda-meta").is_dir()
    return "" if is_own and place != Path("/usr/bin") else program.lower()


def _version_of(package: str) -> str:
    """Returns the user's version as the end of a match spec, such as `=22`, or "" if it is unknown."""
    if package in _VERSIONS:
        command, pattern = _VERSIONS[package]
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            done = subprocess.run(command.split(), input=b"", capture_output=True, timeout=10)
            if found := re.search(pattern, os.fsdecode(done.stdout + done.stderr).partition("\n")[0]):
                return f"={found[1]}"
    return ""


def _r_libraries(call: calls.Call) -> Iterator[str]:
    """Yields the names, in lower case, of the libraries that an R script loads and R itself lacks."""
    code = "\n".join([*call.words, calls.text_of(call.script) if call.script else ""])
    names = {(loaded or named).lower() for loaded, named in _R_LIBRARY.findall(re.sub(r"(?m)^\s*#.*", "", code))}
    yield from names.difference(_OF_R.split())

"""Chooses the packages of conda-forge for the programs that a command runs, and for the libraries of its R scripts."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.batch.software import calls, versions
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
    "jq": "jq",
    "libflac": "flac metaflac",
    "libjpeg-turbo": "cjpeg djpeg jpegtran",
    "libwebp": "cwebp dwebp",
    "libxml2": "xmllint",
    "libxslt": "xsltproc",
    "nodejs": "node npm npx",
    "openjdk": "java",
    "pandoc": "pandoc",
    "perl": "perl",
    "poppler": "pdftotext pdftoppm pdfinfo pdfimages pdftocairo pdftohtml pdfunite pdfseparate",
    "r-base": "Rscript R",
    "ripgrep": "rg",
    "ruby": "ruby",
    "sox": "sox soxi",
    "sqlite": "sqlite3",
    "tesseract": "tesseract",
}
PACKAGES: Final = {program: package for package, programs in _PROGRAMS.items() for program in programs.split()}
_SERIES_BY_MAJOR: Final = ("nodejs", "openjdk")
_R_LIBRARY: Final = re.compile(r"""\b(?:library|require(?:Namespace)?)\(\s*["']?([\w.]+)["']?\s*[,)]|\b([\w.]+)::""")
_OF_R: Final = "base compiler datasets graphics grdevices grid methods parallel splines stats stats4 tcltk tools utils"


class Wish(NamedTuple):
    """Names a package, and the user's version of it, if they have one. An item that lacks a program which is not
    `is_certain` to run reports that."""

    package: str
    version: str = ""
    is_certain: bool = False

    def spec(self, *, is_exact: bool) -> str:
        """Returns the match spec for the user's version, or for its series, whose releases differ only by fixes."""
        series = ".".join(self.version.split(".")[: 1 if self.package in _SERIES_BY_MAJOR else 2])
        return f"{self.package}={self.version if is_exact else series}" if self.version else self.package


def of_calls(found: Sequence[calls.Call], *, only_known: bool) -> tuple[Wish, ...]:
    """With `only_known`, a program may come from another list, so no package is taken only because it has the program's
    name."""
    libraries = {name for call in found if call.name in ("R", "Rscript") for name in _r_libraries(call)}
    wished = {Wish(f"r-{name.lower()}", versions.of_r_library(name), is_certain=True) for name in libraries}
    typed = {call.name for call in found if call.is_typed}
    for name in {call.name for call in found if call.name in PACKAGES or not only_known}:
        wished.update(filter(None, [wish_for(name, is_typed=name in typed)]))
    return tuple(sorted(wished))


def wish_for(program: str, *, is_typed: bool = False) -> Wish | None:
    """A package of the program's name counts only if the user has such a program, or has typed its name. A program in
    the user's own directories has no version, so that no namesake replaces it."""
    if program in _ON_NODES or not _NAME.fullmatch(program):
        return None
    if series := re.fullmatch(r"python(3\.[0-9]+)", program):
        return Wish(f"python {series[1]}.*")
    package, path = PACKAGES.get(program, ""), shutil.which(program)
    if path is None or package == "coreutils":  # like the other tools of the shell, those are the node's
        return Wish(package or program.lower()) if package or is_typed else None
    if package:
        return Wish(package, versions.printed_by(next(filter(shutil.which, _PROGRAMS[package].split()))), True)
    place = Path(path).absolute().parent
    is_own = any(map(place.is_relative_to, (Path.home(), Path.cwd()))) and not (place / "../conda-meta").is_dir()
    if is_own and place != Path("/usr/bin"):
        return Wish(program.lower(), versions.UNKNOWN, is_typed)
    return Wish(program.lower(), (versions.printed_by if is_typed else versions.recorded_for)(program), is_typed)


def _r_libraries(call: calls.Call) -> Iterator[str]:
    """Yields the names of the libraries that an R script loads and R itself lacks."""
    code = "\n".join([*call.words, calls.text_of(call.script) if call.script else ""])
    names = (loaded or named for loaded, named in _R_LIBRARY.findall(re.sub(r"(?m)^\s*#.*", "", code)))
    yield from (name for name in names if name.lower() not in _OF_R.split())

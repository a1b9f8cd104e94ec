"""Names the next step after items have failed for lack of a program or a Python package. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from cloudless.batch.core import batches
from cloudless.batch.model import MapOptions, MapResult
from cloudless.batch.software.wishes import PACKAGES

_RESULTS_MAX: Final = 100
_NAME: Final = r"([A-Za-z0-9][\w.+-]*)"
_NOT_FOUND: Final = re.compile(
    rf"(?: \d+|exec|sh): {_NAME}: (?:command )?not found$"  # a shell
    rf"|env: \W?{_NAME}\W?: No such file"  # the first line of a script
    rf"|raise child_exception_type.*\n\s*FileNotFoundError: .*: '{_NAME}'$",  # Python's subprocess
    re.MULTILINE,
)
_NO_LIBRARY: Final = re.compile(r"([\w.+-]+): cannot open shared object file")
_NO_MODULE: Final = re.compile(r"No module named '?(\w*)")
_OF_BIOCONDA: Final = ("samtools", "bcftools", "bwa", "seqkit", "seqtk", "fastqc", "minimap2")
# The packages of PyPI whose names differ from those of their modules.
_MODULES: Final = {
    "PIL": "pillow",
    "cv2": "opencv-python-headless",
    "yaml": "pyyaml",
    "sklearn": "scikit-learn",
    "skimage": "scikit-image",
    "bs4": "beautifulsoup4",
    "fitz": "pymupdf",
    "Bio": "biopython",
}


def programs_in(output: str) -> list[str]:
    """Returns the programs that an item's error output reports as not found."""
    return ["".join(filter(None, match.groups())) for match in _NOT_FOUND.finditer(output)]


def hint(failed: Sequence[MapResult], options: MapOptions) -> str:
    """Returns the next step if items have failed for lack of a program or a package, and otherwise nothing."""
    output = "\n".join(line for result in failed[:_RESULTS_MAX] for line in (*result.last_lines, result.error))
    if found := _NO_LIBRARY.search(output):
        return f"items lack the library {found[1]}; name an image that has it, or take its program with --with"
    if program := next(iter(programs_in(output)), ""):
        package = f"bioconda::{program}" if program in _OF_BIOCONDA else PACKAGES.get(program, program)
        if package in options.programs and options.image:
            return f"{program} does not start in {options.image}; programs of --with need an image with glibc"
        if package in options.programs:
            return f"the package {package} has no program {program}; name the one that has it with --with"
        return f"items lack the program {program}; --with {package} sends it along, or name an image that has it"
    if any(result.code == batches.COMMAND_NOT_FOUND for result in failed):
        return "items lack a program; --with NAME sends it along from conda-forge, or name an image that has it"
    if found := _NO_MODULE.search(output):
        where = "give the image's version with --python" if options.image else "send your own modules with --include"
        package = _MODULES.get(found[1], f"the package of {found[1] or 'the module'}")
        files = "a requirements.txt, or name your pyproject.toml or environment.yml with -r"
        return f"install {package} here, or list it in {files}; {where}"
    return ""

"""Builds a container image with this interpreter, so a test can run its own program without a compiler or registry.

The interpreter, the shared libraries that it and its extension modules are linked with, and the modules that the
program imports are copied from this machine, each to the same path.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from cloudless.dev.image import build_image

# The files by which a relocated interpreter finds its library, and those that it loads before any import.
_ALWAYS = ("os", "io", "abc", "codecs", "encodings", "encodings.aliases", "encodings.ascii", "encodings.utf_8")
_LIST = """
import importlib, json, runpy, sys
for name in sys.argv[2:]:
    importlib.import_module(name)
runpy.run_path(sys.argv[1], run_name="imported")
files = [getattr(module, "__file__", None) for module in list(sys.modules.values())]
print(json.dumps(sorted({file for file in files if file and file != sys.argv[1]})))
"""


def interpreter() -> str:
    """The path of the interpreter, here and in the image."""
    return os.path.realpath(sys.executable)


def build_python_image(out_tar: Path, reference: str, *, program: Path) -> str:
    """Writes an OCI archive with busybox, the interpreter and `/program.py`; returns the digest of its manifest. The
    program is run once without being `__main__`, to see what it imports; CalledProcessError where that fails."""
    files: dict[str, bytes | str] = {"/program.py": program.read_bytes()}
    python = interpreter()
    modules = _modules(program)
    for path in (python, *modules, *libraries((python, *(m for m in modules if m.endswith(".so"))))):
        files[path] = Path(path).read_bytes()
    files["/mnt/.keep"] = ""
    files["/data/.keep"] = ""
    return build_image(out_tar, reference, files=files)


def command(*arguments: str) -> tuple[str, ...]:
    """The argv that runs the image's program."""
    return (interpreter(), "-I", "-S", "-B", "/program.py", *arguments)


def _modules(program: Path) -> tuple[str, ...]:
    listing = [interpreter(), "-I", "-S", "-c", _LIST, str(program), *_ALWAYS]
    done = subprocess.run(listing, capture_output=True, text=True, check=True)
    return tuple(json.loads(done.stdout))


def libraries(objects: Iterable[str]) -> tuple[str, ...]:
    """The shared libraries and the dynamic loader that these objects need, by their lookup names. A statically linked
    object has none."""
    found: set[str] = set()
    for path in objects:
        listed = subprocess.run(["ldd", path], capture_output=True, text=True, check=False).stdout
        # An image lacks this machine's ld.so.cache, which may name libraries outside the loader's own directories.
        if loader := re.search(r"^\s+(/\S+) \(0x", listed, re.MULTILINE):
            command = [loader[1], "--inhibit-cache", "--list", path]
            listed = subprocess.run(command, capture_output=True, text=True, check=False).stdout or listed
        found |= set(re.findall(r"(?:=> |^\s+)(/\S+) \(0x", listed, re.MULTILINE))
    return tuple(sorted(found))

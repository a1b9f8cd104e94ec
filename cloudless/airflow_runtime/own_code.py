"""Lets a task of an older version import the code in its image, while the project's directory has a newer version.

The modules keep the paths of that directory, because code finds its data beside `__file__`.
"""

from __future__ import annotations

import importlib.util
import linecache
import os
import sys
from importlib.machinery import FileFinder, ModuleSpec, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType

from . import PROJECT, PROJECT_SOURCE
from .environment import ASTRONOMER


class _Loader(SourceFileLoader):
    def get_code(self, fullname: str) -> CodeType:
        """Compiles a module from its source in the image, and puts that source into the line cache."""
        source = importlib.util.decode_source(_in_image(self.path).read_bytes())
        # Tracebacks show these lines, and operators send them to other interpreters.
        linecache.cache[self.path] = (len(source), None, source.splitlines(keepends=True), self.path)
        return compile(source, self.path, "exec", dont_inherit=True)


class _Finder:
    """Finds the modules of one of the project's directories: in the image, or else those that tasks have written."""

    def __init__(self, directory: str) -> None:
        """Sets up a finder for the directory, or raises ImportError if the image has no copy of it."""
        if not os.path.isdir(_in_image(directory)):
            raise ImportError
        self._directory, self._written = directory, FileFinder(directory, (SourceFileLoader, [".py"]))

    def find_spec(self, name: str, target: ModuleType | None = None) -> ModuleSpec | None:
        """Finds a module in the image first, and otherwise in the project's directory."""
        stem = os.path.join(self._directory, name.rpartition(".")[2])
        for path in (os.path.join(stem, "__init__.py"), f"{stem}.py"):
            if _in_image(path).is_file():
                return importlib.util.spec_from_file_location(name, path, loader=_Loader(name, path))
        spec = self._written.find_spec(name, target)
        if spec is None and _in_image(stem).is_dir():  # a namespace package
            spec = ModuleSpec(name, None)
            spec.submodule_search_locations = [stem]
        return spec


def install() -> None:
    """Puts the finder first in `sys.path_hooks` and clears the importer cache, unless it is there."""
    if _Finder not in sys.path_hooks:
        sys.path_hooks.insert(0, _Finder)
        sys.path_importer_cache.clear()


def loader_of(name: str, path: str) -> SourceFileLoader:
    """Returns the loader for a DAG file."""
    return _Loader(name, path) if _Finder in sys.path_hooks else SourceFileLoader(name, path)


def _in_image(path: str) -> Path:
    """Returns the image's copy of a project path. Raises ImportError for a path outside the project, as a path hook
    must."""
    absolute = Path(os.path.abspath(path))
    for project in filter(absolute.is_relative_to, (PROJECT, ASTRONOMER)):
        return PROJECT_SOURCE / absolute.relative_to(project)
    raise ImportError

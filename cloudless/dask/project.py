"""Finds what the calling program consists of: its own modules, and what they import."""

from __future__ import annotations

import functools
import inspect
import os
import site
import sys
import sysconfig
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Final, NamedTuple

from cloudless.batch.files import imports

_SHELLS: Final = frozenset({"IPython", "ipykernel"})  # they put names of their own into a notebook


class Project(NamedTuple):
    script: Path | None  # None in a notebook or REPL
    files: set[Path]  # of its modules
    roots: list[Path]  # from which those are imported
    imports: set[str]  # top-level names that are not the project's own


def of_caller(is_visible: Callable[[str], bool]) -> Project:
    """Describes the calling program from its main script and loaded modules. Raises OSError."""
    main = sys.modules["__main__"]
    script = Path(file).absolute() if (file := getattr(main, "__file__", None)) and _is_own(file) else None
    if script is not None and script.is_relative_to(sysconfig.get_path("scripts")):
        script = None  # a launcher, such as pytest's
    files, roots = set() if script is None else {script}, [script.parent if script else Path.cwd()]
    for name, module in own_modules():
        files.add(file := Path(str(module.__file__)))
        roots.append(file.parents[name.count(".") + hasattr(module, "__path__")])
        if "." not in name and hasattr(module, "__path__"):  # all of a package counts, for imports inside functions
            files.update(file.parent.rglob("*.py"))
    sources = [path for path in files if (path.suffix == ".py" or path == script) and is_visible(str(path))]
    found = imports.followed(
        {*_used_by(main), *(name for path in sources for name in imports.imports_of(path))}, roots[0]
    )
    own = {name.partition(".")[0] for name, _ in own_modules()}
    return Project(
        script, files | found.files, list(dict.fromkeys(roots)), found.others - own - _SHELLS - {"cloudless"}
    )


def _is_own(file: str) -> bool:
    """Returns whether a module's file is neither Python's nor an installed package's; editable ones are the user's."""
    return not os.path.abspath(file).startswith(_installation_directories()) and os.path.isfile(file)


@functools.cache
def _installation_directories() -> tuple[str, ...]:
    """Returns the directories of the standard library and installed packages, with trailing slashes."""
    places = [sysconfig.get_path("stdlib"), sysconfig.get_config_var("DESTSHARED"), *site.getsitepackages()]
    places += (place for place in sys.path if place.endswith(("site-packages", "dist-packages", "lib-dynload", "DLLs")))
    places += (place for place in sys.path[1:] if any(Path(place).glob("*.dist-info")))  # from `pip install --target`
    return tuple(os.path.join(os.path.abspath(place), "") for place in places if place and place != sys.prefix)


def own_modules() -> Iterator[tuple[str, ModuleType]]:
    """Yields the name and module of each loaded module that belongs to the user's program."""
    for name, module in list(sys.modules.items()):
        file = inspect.getattr_static(module, "__file__", None)  # getattr would load a lazy module
        is_special = name.partition(".")[0] in ("__main__", "__mp_main__", "cloudless", "sitecustomize")
        if isinstance(file, str) and not is_special and _is_own(file) and _is_at(Path(file), name):
            yield name, module


def _is_at(file: Path, name: str) -> bool:
    """Returns whether `import name` can find that file, unlike one that a tool has loaded from a path."""
    place = file.parent if file.name == "__init__.py" else file.with_name(file.name.partition(".")[0])
    return file.is_absolute() and place.parts[-name.count(".") - 1 :] == tuple(name.split("."))


def _used_by(main: ModuleType) -> Iterator[str]:
    """Yields the top-level modules from which the variables of `main` come, since a notebook has no file to read."""
    for name, value in list(vars(main).items()):
        origin = value.__name__ if isinstance(value, ModuleType) else getattr(value, "__module__", None)
        if isinstance(origin, str) and not name.startswith("_"):
            yield origin.partition(".")[0]

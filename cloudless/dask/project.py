"""Finds what the calling program consists of: its own modules with the files that they name, and what they import."""

from __future__ import annotations

import functools
import inspect
import os
import site
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Final, NamedTuple

from cloudless.batch.core.batch_files import VIEW_ROOT
from cloudless.batch.files import mentions, paths, payload, trees
from cloudless.batch.model import MapOptions
from cloudless.wording import listed

# The part of Cloudless that a worker runs. It goes along, so it always fits the caller's.
_WORKER_DIRECTORY: Final = "cloudless-dask"
_WORKER_MODULES: Final = (
    "__init__",
    "dask/__init__",
    "dask/worker",
    "dask/links",
    "dask/comms",
    "dask/caches",
)
_CLOUDLESS: Final = Path(__file__).parents[1]
_SHELLS: Final = frozenset({"IPython", "ipykernel"})  # they put names of their own into a notebook


class Project(NamedTuple):
    script: Path | None  # None in a notebook or REPL
    tree: trees.Tree
    env: dict[str, str]
    imports: set[str]  # top-level names that are not the project's own
    warnings: list[str]


def of_caller(options: MapOptions) -> Project:
    """Describes the calling program from its main script and loaded modules. Raises InvalidArgument, and OSError."""
    main = sys.modules["__main__"]
    script = Path(file).absolute() if (file := getattr(main, "__file__", None)) and _is_own(file) else None
    if script is not None and script.is_relative_to(sysconfig.get_path("scripts")):
        script = None  # a launcher, such as pytest's
    modules = dict(_own_modules())
    sources = ([] if script is None else [script]) + [Path(str(module.__file__)) for module in modules.values()]
    excluded = tuple(os.path.join(os.path.abspath(excluded_path), "") for excluded_path in options.exclude)

    def is_visible(path: str) -> bool:
        return not os.path.join(path, "").startswith(excluded)

    words = [paths.mapped(str(source)) for source in sources if str(source).endswith(".py") or source == script]
    sent = payload.payload_of(["python", "-P", *words], options, is_visible=is_visible)
    roots = [script.parent if script else Path.cwd()]
    for name, module in modules.items():
        if "." not in name and hasattr(module, "__path__"):  # a package goes whole, for imports inside functions
            sent.tree.add_contents(trees.walk(module.__path__, is_visible))
        roots.append(Path(str(module.__file__)).parents[name.count(".") + hasattr(module, "__path__")])
    # An item that reads a stand-in fails when it ends. A task would have returned a wrong result by then.
    sent.tree.stand_ins.clear()
    files = [Path(path) for path in sent.tree.files.values() if path.endswith(".py") or Path(path) == script]
    imports = {name for path in files for name in mentions.imports_of(path)} | set(_used_by(main))
    own = {
        path.relative_to(root).parts[0].removesuffix(".py")
        for root in set(roots)
        for path in files
        if path.is_relative_to(root)
    }
    for name in _WORKER_MODULES:
        sent.tree.files[f"{_WORKER_DIRECTORY}/cloudless/{name}.py"] = str(_CLOUDLESS / f"{name}.py")
    search = [VIEW_ROOT + _WORKER_DIRECTORY, *map(paths.mapped, map(str, dict.fromkeys(roots)))]
    env = sent.env | {"PYTHONPATH": ":".join(filter(None, [*search, sent.env.get("PYTHONPATH")]))}
    warnings = []
    if sent.absolute_path:
        warnings.append(f"a module names {sent.absolute_path}, which nodes lack; use a relative path")
    warnings += (warning for warning in sent.warnings if warning.startswith("--include"))
    if data := sorted(paths.shown(path) for path in sent.tree.files.values() if not path.endswith(".py")):
        warnings.append(f"every worker's device gets {listed(data)}; exclude=[...] keeps a file here")
    return Project(script, sent.tree, env, imports - own - _SHELLS - {"cloudless"}, warnings)


def _is_own(file: str) -> bool:
    """Returns whether a module's file is neither Python's nor an installed package's; editable ones are the user's."""
    return os.path.isfile(file) and not os.path.abspath(file).startswith(_installation_directories())


@functools.cache
def _installation_directories() -> tuple[str, ...]:
    """Returns the directories of the standard library and installed packages, with trailing slashes."""
    places = [sysconfig.get_path("stdlib"), sysconfig.get_config_var("DESTSHARED"), *site.getsitepackages()]
    places += (place for place in sys.path if place.endswith(("site-packages", "dist-packages", "lib-dynload", "DLLs")))
    places += (place for place in sys.path[1:] if any(Path(place).glob("*.dist-info")))  # from `pip install --target`
    return tuple(os.path.join(os.path.abspath(place), "") for place in places if place and place != sys.prefix)


def _own_modules() -> Iterator[tuple[str, ModuleType]]:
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

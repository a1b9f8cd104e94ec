"""Chooses the files of a project's image: dags/, what the project's files mount or copy, and what its code names."""

from __future__ import annotations

import ast
import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cloudless.airflow_runtime import PROJECT
from cloudless.airflow_runtime.environment import ASTRONOMER
from cloudless.ctl.resources.dags.ignoring import Exclusions, entries, walk
from cloudless.ctl.resources.dags.setup import APP, Setup
from cloudless.ctl.resources.dags.text import is_shared, repository_of, text_of
from cloudless.errors import InvalidArgument

DAGS: Final = "dags"
CODE_BYTES_MAX: Final = 256 * 2**20
FILES_MAX: Final = 50_000
MOUNTS: Final = "mounts"  # in the project: what Compose mounts elsewhere, by that path
_ALWAYS: Final = ("plugins", "include")
_USUAL: Final = ("config", "data", "scripts", "sql", "src", "utils")
_NAMING: Final = (".py", ".sh", ".bash", ".sql", ".yaml", ".yml", ".cfg", ".ini", ".toml")
_UNREMARKABLE: Final = re.compile(r"\.(git\w*|\w+ignore|keep|DS_Store|\w+_cache|ipynb_checkpoints|idea|vscode|astro)")
# A link there would replace a part of the base image, or of the fabric's own mounts.
_OF_SYSTEM: Final = re.compile(
    r"/(bin|sbin|lib\w*|etc|dev|proc|sys|run|tmp|root|boot|work|app-packages|var/(run|tmp)|usr/(s?bin|lib\w*|share)"
    r"|usr/local/(s?bin|lib\w*)|app/(cloudless_airflow|project)|cloudless)(/.*)?|.*/\..*"
    r"|/(app|opt|home(/[^/]+)?|usr(/local)?|var(/lib|/log)?)?"
)
_IMPORTED: Final = re.compile(r"(?m)(?:^[ \t]*(?:from|import)|python3? -m|import_module\(['\"]) *(\w+)")
_IN_PATH: Final = re.compile(r"(?:(?:/airflow|HOME|[}.])/|['\" =]/?(?=[\w.-]+/|[\w-]+\.\w+['\" ]))([\w.-]+)")
_QUOTED: Final = re.compile(r"['\"]/?([\w.-]+)/?['\"]")
_ABOUT_PATHS: Final = re.compile(r"(?i)path|dir|folder|parent|home|root|['\"] */|/ *['\"]")


@dataclass(slots=True)
class Contents:
    """Names are relative to the project's directory in the image."""

    files: dict[str, Path] = field(default_factory=dict)
    directories: set[str] = field(default_factory=set)
    links: dict[str, str] = field(default_factory=dict)  # from a path of the image
    left_out: dict[Path, str] = field(default_factory=dict)  # with the reason
    ignored_dags: list[str] = field(default_factory=list)  # which are in the image nevertheless


def of_files(root: Path, dag_files: Sequence[Path]) -> Contents:
    """The files, with those of `root` that they import or name. The directory may be a user's home."""
    found, exclusions = Contents(), Exclusions(root, root)
    for path in sorted(_used(root, dag_files)):
        if path not in dag_files and (reason := exclusions.reason(path)):
            found.left_out[path] = reason
        else:
            found.files[f"{DAGS}/{path.relative_to(root).as_posix()}"] = path
    return _checked(found, root)


def of_project(dags: Path, dag_files: Sequence[Path], setup: Setup) -> Contents:
    """Raises InvalidArgument."""
    project = _Project(dags, setup)
    project.add(DAGS, dags, anywhere=True)
    for name in _ALWAYS if dags.name == DAGS else ():
        project.add(name, dags.parent / name, anywhere=True)
    project.add_stated()
    if (dags.name == DAGS or setup.files) and not is_shared(dags.parent) and setup.base != dags:
        project.add_neighbours()
    found = project.found
    for path in dag_files:  # as Airflow, which runs a generated file too
        if (name := f"{DAGS}/{path.relative_to(dags).as_posix()}") not in found.files:
            found.files[name] = path
            found.ignored_dags.append(name)
    taken = set(found.files.values())
    found.left_out = {path: reason for path, reason in found.left_out.items() if path not in taken}
    tops = {name.partition("/")[0] for name in (*found.files, *found.directories)}
    is_in_app = any(f"{each}/".startswith(f"{APP}/") for each in (setup.home, *setup.mounts, *setup.copies))
    found.links |= {
        link: name for name in sorted(tops) if is_in_app and not _OF_SYSTEM.fullmatch(link := f"{APP}/{name}")
    }
    return _checked(found, dags)


class _Project:
    def __init__(self, dags: Path, setup: Setup) -> None:
        self.found, self._dags, self._setup = Contents(), dags, setup
        self._exclusions = Exclusions(setup.base, dags, setup.mounts.values())
        above = setup.base if is_shared(setup.base.parent) or setup.base.name != "airflow" else setup.base.parent
        self._limit = repository_of(setup.base) or above

    def add(self, name: str, path: Path, *, anywhere: bool = False) -> None:
        """With `anywhere`, links may lead out of the repository."""
        if not os.path.exists(path):
            return
        real = path.resolve()
        is_outside = not real.is_relative_to(self._limit.resolve())
        if is_outside and (not anywhere or (path.is_symlink() and any(x.startswith(".") for x in real.parts))):
            reason = "outside the project"
        elif not os.access(path, os.R_OK | os.X_OK * path.is_dir()) and not anywhere:
            reason = "not readable"
        else:
            reason = "" if path == self._dags else self._exclusions.reason(path)
        if path.is_dir() and not path.name.startswith("."):
            self.found.directories.add(name)  # tasks write into directories whose files are ignored
        if reason:
            self.found.left_out |= {} if _UNREMARKABLE.fullmatch(path.name) else {path: reason}
        elif path.is_file():
            self.found.files[name] = path
        else:
            for each in entries(path):
                self.add(f"{name}/{each.name}".lstrip("/"), each, anywhere=anywhere)
        if len(self.found.files) + len(self.found.directories) + len(self.found.left_out) > 4 * FILES_MAX:
            raise _too_large(self._dags, f"more than {FILES_MAX} files", name.partition("/")[0])

    def add_stated(self) -> None:
        setup = self._setup
        if setup.inside(setup.home) == "" and setup.home not in (PROJECT, ASTRONOMER) and self._is_free(setup.home):
            self.found.links[setup.home] = ""
        for target, source in sorted((setup.copies | setup.mounts).items()):
            is_linked = any(target.startswith(f"{link}/") for link in self.found.links)
            if source == self._dags and setup.inside(target) is None and self._is_free(target) and not is_linked:
                self.found.links[target] = DAGS
            elif source in setup.requirement_files:
                continue
            elif (name := self._name(target)) is None:
                self.found.left_out[source] = f"mounted at {target}"
            elif os.path.exists(source):
                self.add(name, source)
            elif not source.suffix:
                self.found.directories.add(name)  # as Docker does
        self.found.directories.update(filter(None, map(self._name, setup.directories)))

    def _is_free(self, target: str) -> bool:
        return not _OF_SYSTEM.fullmatch(target)

    def _name(self, target: str) -> str | None:
        if (name := self._setup.inside(target)) is not None:
            return name
        for link, name in self.found.links.items():
            if target.startswith(f"{link}/"):
                return name + target.removeprefix(link)
        if self._is_free(target):
            return self.found.links.setdefault(target, MOUNTS + target)
        return None

    def add_neighbours(self) -> None:
        """A repository may hold much else, so a directory needs a usual name in a marked project, or a mention."""
        setup, root, found = self._setup, self._dags.parent, self.found
        taken = {name.partition("/")[0] for name in (*found.files, *found.directories)}
        near = {each.name: each for each in entries(root) if each.name not in taken and each != self._dags}
        above = [each for each in (setup.base, self._limit) if each in root.parents[:2]]
        modules = {
            x.name: x for each in above for x in entries(each) if x.name not in taken and x not in self._dags.parents
        }
        read: set[str] = set()
        texts = [each.value for each in setup.environment.values()]
        is_marked = setup.files or root.name == "airflow" or "airflow" in text_of(root / "requirements.txt")
        usual = [name for name in _USUAL if is_marked and name in near and near[name] not in setup.foreign]
        while True:
            texts += [
                text_of(path) for name, path in found.files.items() if name not in read and path.suffix in _NAMING
            ]
            read.update(found.files)
            imported, named = _mentions(texts)
            wanted = {name: near.pop(name) for name in sorted(near.keys() & (imported | named))}
            wanted = {name: modules.pop(name) for name in sorted(modules.keys() & imported)} | wanted
            if not wanted:
                wanted = {name: near.pop(name) for name in usual if name in near and _is_small(near[name])}
            if not wanted:
                break
            for name, path in wanted.items():
                self.add(name, path)
            texts = []
        used = {*found.files.values(), *setup.mounts.values(), *setup.copies.values()}
        for path in (each for each in near.values() if each.is_dir() and each.name[0] != "." and each not in used):
            found.left_out.setdefault(path, "not named by the code")
        for path in (each for each in sorted(self._exclusions.asked) if each.parent == root and each.name in near):
            found.left_out.pop(path, None)
            self.add(path.name, path)


def _is_small(directory: Path) -> bool:
    try:
        return sum(each.stat().st_size for each in walk(directory)) < CODE_BYTES_MAX // 8
    except OSError:
        return False


def _mentions(texts: Iterable[str]) -> tuple[set[str], set[str]]:
    """The names of what is imported, and the first parts of what looks like a path."""
    imported, named = set(), set()
    for text in texts:
        imported |= {name + suffix for name in _IMPORTED.findall(text) if name != "airflow" for suffix in ("", ".py")}
        named.update(_IN_PATH.findall(text))
        named.update(name for line in text.splitlines() if _ABOUT_PATHS.search(line) for name in _QUOTED.findall(line))
    return imported, named


def _checked(found: Contents, root: Path) -> Contents:
    sizes = Counter[str]()
    for name, path in found.files.items():
        sizes[name.partition("/")[0]] += path.stat().st_size
    if sizes.total() > CODE_BYTES_MAX or len(found.files) > FILES_MAX:
        raise _too_large(
            root, f"more than {CODE_BYTES_MAX // 2**20} MiB or {FILES_MAX} files", sizes.most_common()[0][0]
        )
    found.files = dict(sorted(found.files.items()))
    found.directories = found.directories - {"", *found.files} | {"logs"} - found.files.keys()
    found.links |= {ASTRONOMER: "", **{f"{APP}/{name}": name for name in (DAGS, *_ALWAYS)}}
    return found


def _too_large(root: Path, what: str, largest: str) -> InvalidArgument:
    remedy = f"move data to a bucket or a volume, and list it in .dockerignore, such as `{largest}/*`"
    return InvalidArgument(f"the project of {root} has {what}", reason="BadFile", remedy=remedy)


def _used(root: Path, files: Sequence[Path]) -> set[Path]:
    found, todo = set(files), list(files)
    while todo:
        try:
            nodes = list(ast.walk(ast.parse(todo.pop().read_bytes())))
        except (SyntaxError, ValueError, RecursionError, MemoryError):  # the import reports it
            continue
        new = {path for node in nodes for path in _named(root, node)} - found
        found |= new
        todo += [path for path in new if path.suffix == ".py"]
    return found


def _named(root: Path, node: ast.AST) -> Iterator[Path]:
    modules = [each.name for each in node.names] if isinstance(node, ast.Import) else []
    modules += [node.module] if isinstance(node, ast.ImportFrom) and node.module else []
    for name in {each.partition(".")[0] for each in modules} - {"airflow"}:
        yield from filter(Path.is_file, (root / f"{name}.py", *walk(root / name)))
    text = node.value if isinstance(node, ast.Constant) else None
    if isinstance(text, str) and re.fullmatch(r"\w[\w.-]*(/\w[\w.-]*)*", text) and os.path.isfile(root / text):
        yield root / text

"""Chooses the files of a project's image: all that git does not ignore, without credentials."""

import ast
import os
import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import Final

from cloudless.airflow_runtime import PROJECT
from cloudless.airflow_runtime.environment import ASTRONOMER
from cloudless.ctl.resources.dags.ignoring import CREDENTIALS, Exclusions, entries, has_password, has_secret, walk
from cloudless.ctl.resources.dags.setup import APP, Setup
from cloudless.ctl.resources.dags.text import is_shared, repository_of, text_of
from cloudless.errors import InvalidArgument

DAGS: Final = "dags"
CODE_BYTES_MAX: Final = 256 * 2**20
FILES_MAX: Final = 50_000
_EMPTY_MAX: Final = 200  # directories of each level in an ignored one
MOUNTS: Final = "mounts"  # in the project: what Compose mounts elsewhere, by that path
_ALWAYS: Final = ("plugins", "include")
_USUAL: Final = ("config", "data", "scripts", "sql", "src", "utils")  # earlier releases took them without a mention
_IN_OPT: Final = re.compile(r"airflow$|python|conda|packages|venv|bitnami|java|spark")  # base images have these
_UNREMARKABLE: Final = re.compile(r"\.(git\w*|\w+ignore|keep|DS_Store|\w+_cache|ipynb_checkpoints|idea|vscode|astro)")
# A link there would replace a part of the base image, or of the fabric's own mounts.
_OF_SYSTEM: Final = re.compile(
    r"/(bin|sbin|lib\w*|etc|dev|proc|sys|run|tmp|root|boot|work|app-packages|var/(run|tmp)|usr/(s?bin|lib\w*|share)"
    r"|usr/local/(s?bin|lib\w*)|app/(cloudless_airflow|project)|cloudless)(/.*)?|.*/\.(?!dbt\b).*"
    r"|/(app|opt|home(/[^/]+)?|usr(/local)?|var(/lib|/log)?)?"
)


@dataclass(slots=True)
class Contents:
    """Holds what goes into a project's image, and what stays out. Names are relative to the project's directory in the
    image."""

    files: dict[str, Path] = field(default_factory=dict)
    directories: set[str] = field(default_factory=set)
    links: dict[str, str] = field(default_factory=dict)  # from a path of the image
    texts: dict[str, str] = field(default_factory=dict)  # of files that are made for the image
    left_out: dict[Path, str] = field(default_factory=dict)  # with the reason
    ignored_dags: list[str] = field(default_factory=list)  # which are in the image nevertheless
    is_whole: bool = True  # False: only single DAG files, with what they use
    from_outside: list[str] = field(default_factory=list)  # which links have brought
    further: list[str] = field(default_factory=list)  # which a project that was applied before does not get unasked


def of_files(root: Path, dag_files: Sequence[Path]) -> Contents:
    """Returns the contents for single DAG files, with the files of `root` that they import or name. The directory may
    be a user's home."""
    found, exclusions = Contents(is_whole=False), Exclusions(root, root)
    for path in sorted(_used(root, dag_files)):
        if path not in dag_files and (reason := exclusions.reason(path)):
            found.left_out[path] = reason
        else:
            found.files[f"{DAGS}/{path.relative_to(root).as_posix()}"] = path
    return _checked(found, root)


def of_project(
    dags: Path, dag_files: Sequence[Path], setup: Setup, kept: Collection[str], *, is_limited: bool
) -> Contents:
    """Returns the contents for a whole project. `kept` are the entries that an earlier release took. With `is_limited`,
    only the usual directories and those that the project states are added to them. Raises InvalidArgument."""
    project = _Project(dags, setup, is_limited=is_limited)
    project.add(DAGS, dags, anywhere=True)
    for name in _ALWAYS if dags.name == DAGS else ():
        project.add(name, dags.parent / name, anywhere=True)
    project.add_stated()
    if (dags.name == DAGS or setup.files) and not is_shared(dags.parent) and setup.base != dags:
        project.add_rest(kept)
    found = project.found
    for path in dag_files:  # as Airflow, which runs a generated file too
        if (name := f"{DAGS}/{path.relative_to(dags).as_posix()}") not in found.files:
            found.files[name] = path
            found.ignored_dags.append(name)
    taken = set(found.files.values())
    found.left_out = {path: reason for path, reason in found.left_out.items() if path not in taken}
    tops = {name.partition("/")[0] for name in (*found.files, *found.directories)}
    is_in_app = any(f"{target}/".startswith(f"{APP}/") for target in (setup.home, *setup.mounts, *setup.copies))
    found.links |= {
        link: name for name in sorted(tops) if is_in_app and not _OF_SYSTEM.fullmatch(link := f"{APP}/{name}")
    }
    return _checked(found, dags)


class _Project:
    def __init__(self, dags: Path, setup: Setup, *, is_limited: bool) -> None:
        self.found, self._dags, self._setup, self._is_limited = Contents(), dags, setup, is_limited
        above = setup.base if is_shared(setup.base.parent) or setup.base.name != "airflow" else setup.base.parent
        self._limit = repository_of(setup.base) or above
        self._exclusions = Exclusions(setup.base, dags, setup.mounts.values(), self._limit)

    def add(self, name: str, path: Path, *, anywhere: bool = False, wary: bool = False) -> None:
        """Adds a file or directory to the image as `name`, or records why it is left out. With `anywhere`, links may
        lead out of the repository. `wary` excludes more files, for a path that the project does not give to Airflow.
        """
        if not os.path.exists(path):
            return
        real = path.resolve()
        is_outside = not real.is_relative_to(self._limit.resolve())
        if is_outside and (not anywhere or (path.is_symlink() and any(part.startswith(".") for part in real.parts))):
            reason = "outside the project"
        elif not os.access(path, os.R_OK | os.X_OK if path.is_dir() else os.R_OK) and not anywhere:
            reason = "not readable"
        else:
            reason = "" if path == self._dags else self._exclusions.reason(path)
        if not reason and path not in self._exclusions.asked:
            # A project from an earlier release may need such a file, so it only gets a warning.
            reason = CREDENTIALS if not self._is_limited and has_secret(path) else self._unasked(path) if wary else ""
        if path.is_dir() and not path.name.startswith("."):
            self.found.directories.add(name)  # tasks write into directories whose files are ignored
        if reason == ".gitignore" and path.is_dir():
            inner = (child for depth in ("[!.]*/", "[!.]*/[!.]*/") for child in islice(path.glob(depth), _EMPTY_MAX))
            self.found.directories.update(f"{name}/{child.relative_to(path).as_posix()}" for child in inner)
        if reason:
            self.found.left_out |= {} if _UNREMARKABLE.fullmatch(path.name) else {path: reason}
        elif path.is_file():
            self.found.files[name] = path
            self.found.from_outside += [name] if is_outside else []
        else:
            for entry in entries(path):
                self.add(f"{name}/{entry.name}".lstrip("/"), entry, anywhere=anywhere, wary=wary)
        if len(self.found.files) + len(self.found.directories) + len(self.found.left_out) > 4 * FILES_MAX:
            raise _too_large(self._dags, f"more than {FILES_MAX} files", name.partition("/")[0])

    def _unasked(self, path: Path) -> str:
        """Returns why a path that the project does not give to Airflow stays out; empty if it may be added."""
        if path in self._setup.files or has_password(path):  # a Dockerfile may set passwords
            return CREDENTIALS
        if path in self._setup.foreign and path.is_dir():
            return "mounted by another service"
        if self._exclusions.is_foreign(path):
            return "another repository"
        return "not added to git" if path.is_file() and self._exclusions.is_untracked(path) else ""

    def add_stated(self) -> None:
        """Adds what the project's Compose file or Dockerfile mounts, copies or creates."""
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
        for name in filter(None, map(self._name, setup.virtual_environments)):  # the image has their packages
            self.found.texts[f"{name}/bin/activate"] = "deactivate() { :; }\n"
            for program, real in (("dbt", "dbt"), ("python", "python3"), ("python3", "python3")):
                self.found.texts[f"{name}/bin/{program}"] = f'#!/usr/bin/env bash\nexec {real} "$@"\n'

    def _is_free(self, target: str) -> bool:
        """Returns whether the image may have a link at this path, because it belongs to no system directory."""
        return not _OF_SYSTEM.fullmatch(target)

    def _name(self, target: str) -> str | None:
        """Returns the name in the project of a path in the container, adding a link for it if needed; None if it can
        have none."""
        if (name := self._setup.inside(target)) is not None:
            return name
        for link, name in self.found.links.items():
            if target.startswith(f"{link}/"):
                return name + target.removeprefix(link)
        if self._is_free(target):
            return self.found.links.setdefault(target, MOUNTS + target)
        return None

    def add_rest(self, kept: Collection[str]) -> None:
        """Adds the entries beside dags/, and those of the directories above it that belong to the project."""
        setup, home, found, is_limited = self._setup, self._dags.parent, self.found, self._is_limited
        outer = [setup.base] if setup.base in home.parents else []
        is_repository = any((self._limit / name).exists() for name in (".git", ".gitignore"))
        # A repository with several directories of DAG files has several projects.
        is_whole = is_repository and list(self._limit.glob(f"[!.]*/{DAGS}")) == [self._dags]
        outer += [self._limit] if is_whole else []
        every = [entry for directory in dict.fromkeys((home, *outer)) for entry in entries(directory)]
        every += [entry for entry in entries(self._limit) if entry.name in kept]
        taken = {name.partition("/")[0] for name in (*found.files, *found.directories)}
        placed = {*setup.mounts.values(), *setup.copies.values()}
        is_marked = setup.files or home.name == "airflow" or "airflow" in text_of(home / "requirements.txt")
        for path in every:
            if path.name in taken or (path in placed and path.name not in kept) or self._dags.is_relative_to(path):
                continue
            is_asked = any(wanted.is_relative_to(path) for wanted in self._exclusions.asked)
            is_usual = is_marked and path.parent == home and path.name in _USUAL and path not in setup.foreign
            is_given = is_asked or path.name in kept or self._exclusions.is_tracked(path)
            if not is_limited and not is_given and not self._exclusions.reason(path) and not _is_small(path):
                found.left_out[path] = "large, and not in git"
            elif (
                not is_limited or path.name in kept or path in self._exclusions.asked or (is_usual and _is_small(path))
            ):
                self.add(path.name, path, wary=not is_limited and path.name not in kept)
            elif is_asked:
                for asked in sorted(wanted for wanted in self._exclusions.asked if wanted.is_relative_to(path)):
                    self.add(asked.relative_to(path.parent).as_posix(), asked)
            elif not self._exclusions.reason(path):
                found.further.append(f"{path.name}/" if path.is_dir() else path.name)
            taken.add(path.name)
            # Code finds such an entry two levels above its own file.
            is_added = path.name in found.directories or path.name in found.files
            if is_added and path.parent == home.parent and not _IN_OPT.match(path.name):
                found.links.setdefault(f"/opt/{path.name}", path.name)


def _is_small(path: Path) -> bool:
    """Returns whether the file or directory holds less than an eighth of `CODE_BYTES_MAX`."""
    try:
        return sum(file.stat().st_size for file in ([path] if path.is_file() else walk(path))) < CODE_BYTES_MAX // 8
    except OSError:
        return False


def _checked(found: Contents, root: Path) -> Contents:
    """Checks the limits on size and files, then sorts the contents and adds the standard directories and links."""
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
    """Returns the files, with all files of `root` that they import or name, directly or not."""
    found, todo = set(files), list(files)
    while todo:
        try:
            nodes = list(ast.walk(ast.parse(todo.pop().read_bytes())))
        except SyntaxError, ValueError, RecursionError, MemoryError:  # the import reports it
            continue
        new = {path for node in nodes for path in _named(root, node)} - found
        found |= new
        todo += [path for path in new if path.suffix == ".py"]
    return found


def _named(root: Path, node: ast.AST) -> Iterator[Path]:
    """Yields the files of `root` that an import statement or a string constant refers to."""
    modules = [alias.name for alias in node.names] if isinstance(node, ast.Import) else []
    modules += [node.module] if isinstance(node, ast.ImportFrom) and node.module else []
    for name in {module.partition(".")[0] for module in modules} - {"airflow"}:
        yield from filter(Path.is_file, (root / f"{name}.py", *walk(root / name)))
    text = node.value if isinstance(node, ast.Constant) else None
    if isinstance(text, str) and re.fullmatch(r"\w[\w.-]*(/\w[\w.-]*)*", text) and os.path.isfile(root / text):
        yield root / text

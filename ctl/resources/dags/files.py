"""Finds DAG files, and the code and requirements that belong to them. Runs none of it."""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path
from typing import Final

from cloudless.airflow_runtime import AIRFLOW_VERSION
from cloudless.errors import InvalidArgument

DAGS: Final = "dags"
CODE_BYTES_MAX: Final = 256 * 2**20
# Usual installations of Airflow have these, so few projects list them.
_PROVIDERS: Final = (
    *("amazon", "cncf.kubernetes", "docker", "ftp", "google", "http", "imap", "microsoft.azure", "postgres"),
    *("redis", "sftp", "slack", "snowflake", "sqlite", "ssh"),
)
_BESIDE: Final = ("plugins", "include")
_MANIFESTS: Final = (".yaml", ".yml", ".json")
_AIRFLOW: Final = re.compile(r"apache[-_]airflow(?:[-_]core|[-_]task[-_]sdk)?(\[[^]]*\])?\s*(?:[=<>~!;].*)?", re.I)


@dataclass(slots=True)
class Bundle:
    """DAG files that share an image."""

    root: Path  # it becomes dags/
    whole: bool = False  # all of the directory belongs to them
    dag_files: list[Path] = field(default_factory=list)
    is_complete: bool = False  # `dag_files` has all of the directory's

    def name_of(self, path: Path) -> str:
        return f"{DAGS}/{path.relative_to(self.root).as_posix()}"

    def code(self) -> dict[str, Path]:
        """By name in the image. Raises InvalidArgument."""
        own = [*_walk(self.root), *self.dag_files] if self.whole else _used(self.root, self.dag_files)
        found = {self.name_of(path): path for path in own}
        for name in _BESIDE if self.root.name == DAGS else ():
            found |= {path.relative_to(self.root.parent).as_posix(): path for path in _walk(self.root.parent / name)}
        if sum(path.stat().st_size for path in found.values()) > CODE_BYTES_MAX:
            cause = f"the files of {self.root} have more than {CODE_BYTES_MAX // 2**20} MiB"
            raise InvalidArgument(cause, reason="BadFile", remedy="move data to a bucket or a volume")
        return dict(sorted(found.items()))

    def requirements(self) -> list[str]:
        """The lines for pip. Airflow's is the first, and its version replaces the file's."""
        places = (self.root, self.root.parent) if self.root.name == DAGS else (self.root,)
        listed = next((path for each in places if (path := each / "requirements.txt").is_file()), None)
        lines = list(_lines(listed, set())) if listed else []
        extras = next((found[1] for line in lines if (found := _AIRFLOW.fullmatch(line)) and found[1]), "")
        stated = {re.split(r"[^\w-]", line)[0].lower().replace("_", "-") for line in lines}
        lines += sorted(_bundled(_used(self.root, self.dag_files)) - stated)
        return [f"apache-airflow{extras}=={AIRFLOW_VERSION}", *(x for x in lines if not _AIRFLOW.fullmatch(x))]


def _bundled(files: Iterable[Path]) -> set[str]:
    text = "\n".join(_text(path) for path in files if path.suffix == ".py")
    modules = "\n".join(re.findall(r"^[ \t]*(?:from|import) +([\w.]+)", text, re.M))
    used = (name for name in _PROVIDERS if re.search(rf"^airflow\.(providers\.{name}\b|\w+\.{name}_)", modules, re.M))
    found = {f"apache-airflow-providers-{name.replace('.', '-')}" for name in used}
    return found | set(re.findall(r"^(pandas|numpy|boto3)\b", modules, re.M))


def _text(path: Path) -> str:
    data = path.read_bytes()
    return data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", "replace")


def _lines(path: Path, seen: set[Path]) -> Iterator[str]:
    seen.add(path.resolve())
    for raw in _text(path).splitlines():
        line = re.sub(r"(^|\s)#.*", "", raw).strip()
        if included := re.fullmatch(r"(?:-r|--requirement)[ =]+([^:]+)", line):
            yield from () if (other := path.parent / included[1]).resolve() in seen else _lines(other, seen)
        elif line:
            yield line


def divide(arguments: Sequence[str], *, recursive: bool) -> tuple[list[Bundle], list[str]]:
    """The bundles among the arguments of -f, and the remaining arguments. Reading a DAG file runs it, so a directory
    with manifests is searched only if its name is `dags`."""
    bundles: dict[Path, Bundle] = {}
    others: list[str] = []
    for argument in arguments:
        path, found = Path(os.path.abspath(argument)), []
        if os.path.isfile(path) and path.suffix == ".py":
            found = [path] if _may_define_dags(path) else []
        elif argument != "-" and os.path.isdir(path):
            manifests = [each for each in path.glob("**/*" if recursive else "*") if each.suffix in _MANIFESTS]
            if path.name == DAGS or (not manifests and any(map(_may_define_dags, path.glob("*.py")))):
                found = [each for each in _walk(path) if _may_define_dags(each) and not _ignored(each, path)]
            others += [str(each) for each in sorted(manifests) if found and b"apiVersion" in each.read_bytes()]
        if not found:
            others.append(argument)
            continue
        directory = path if path.is_dir() else path.parent
        root = next((each for each in (directory, *directory.parents) if each.name == DAGS), directory)
        bundle = bundles.setdefault(root, Bundle(root))
        bundle.whole |= path.is_dir() or root.name == DAGS
        bundle.is_complete |= path == root
        bundle.dag_files += [each for each in found if each not in bundle.dag_files]
    return list(bundles.values()), others


def _may_define_dags(path: Path) -> bool:
    """Airflow's own test. A file in UTF-16 counts too, so that its import fails and it is not silently left out."""
    text = _text(path).lower() if path.suffix == ".py" and path.is_file() else ""
    return "airflow" in text and ("dag" in text or "asset" in text)


def _ignored(path: Path, root: Path) -> bool:
    ignored = False
    for directory in (each for each in reversed(path.parents) if each.is_relative_to(root)):
        rules, relative = directory / ".airflowignore", path.relative_to(directory)
        names = [*relative.parts, *(f"/{each.as_posix()}" for each in (relative, *relative.parents[:-1]))]
        for line in _text(rules).splitlines() if rules.is_file() else ():
            pattern = line.partition("#")[0].strip().removeprefix("!").rstrip("/")
            if pattern and any(fnmatch(name, pattern) or fnmatch(name, f"/{pattern}") for name in names):
                ignored = not line.startswith("!")
    return ignored


def _walk(directory: Path) -> Iterator[Path]:
    """Without hidden files, which often hold credentials, and virtual environments."""
    for path in sorted(directory.iterdir()) if directory.is_dir() and not (directory / "pyvenv.cfg").exists() else ():
        if path.name.startswith(".") or path.name == "__pycache__":
            continue
        if path.is_file():
            yield path
        elif not (path.is_symlink() and any(each.resolve().is_relative_to(path.resolve()) for each in path.parents)):
            yield from _walk(path)


def _used(root: Path, files: Sequence[Path]) -> set[Path]:
    """The files, with those of `root` that they import or name. The directory may be a user's home."""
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
        yield from filter(Path.is_file, (root / f"{name}.py", *_walk(root / name)))
    text = node.value if isinstance(node, ast.Constant) else None
    if isinstance(text, str) and re.fullmatch(r"\w[\w.-]*(/\w[\w.-]*)*", text) and os.path.isfile(root / text):
        yield root / text

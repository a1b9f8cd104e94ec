"""Decides which files of a project stay out of its image, which all namespaces share, and which are no DAG files."""

import os
import posixpath
import re
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache, cached_property
from pathlib import Path
from typing import Any, Final

from pathspec import GitIgnoreSpec

from cloudless.ctl.resources.dags.text import is_shared, repository_of, text_of

CREDENTIALS: Final = "may hold credentials"
LOCAL: Final = "local state"
_CREDENTIALS: Final = re.compile(
    r".*\.(env|key|p12|pfx|jks|keytab|ppk|kdbx|tfvars|tfstate(\.backup)?)|id_(rsa|dsa|ecdsa|ed25519)|kubeconfig"
    r"|(credentials?|secrets?|token|kaggle|client_secret.*)(\.(json|ya?ml|toml|ini|cfg|txt|csv))?|.*accesskeys\.csv"
    r"|airflow\.cfg|airflow_settings\.ya?ml|webserver_config\.py|standalone_admin_password\.txt"
    r"|simple_auth_manager_passwords\..*|(docker-)?compose(\..*)?\.ya?ml",
    re.I,
)
_PRIVATE_KEY: Final = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY")
_SECRET: Final = re.compile(
    rb"""\bAKIA[0-9A-Z]{16}\b(?<!EXAMPLE)|aws_secret_access_key["' \t]*[=:]["' \t]*[\w/+]{16}|^kind: *Secret\b""", re.M
)
_SETTINGS: Final = (".yaml", ".yml", ".json", ".toml", ".ini", ".cfg", ".conf", ".properties")
# A setting with a literal value. Templates, variables and the defaults of tutorials are no secrets.
_DEFAULTS: Final = "postgres|airflow|admin|root|password|changeme|null|none|true|false"
PASSWORD: Final = re.compile(
    r"""(?:^|[{,])[ \t]*["']?[\w.-]{0,80}?(?<![a-z])"""
    r"""(?:pass(?:word|wd|phrase)?|secret|token|(?:api|access|secret|private)_?key)["']?[ \t]*[:=][ \t]*"""
    rf"""(?!["']?(?:[{{$<%|>&*!\[]|your|(?:{_DEFAULTS})["']?[ \t]*(?:[,}}#]|$)))["']?[^\s"'#]"""
    rf"""|://[^\s:/@]*:(?![{{$<%]|(?:{_DEFAULTS})@)[^\s/@]+@""",
    re.I | re.M,
)
_KEY_BYTES_MAX: Final = 2**16
_LOCAL_FILES: Final = re.compile(r"airflow\.db(-\w+)?|airflow-.*\.(pid|err|out|log)")
_LOCAL_MARKS: Final = ("pyvenv.cfg", "conda-meta", "PG_VERSION", "ibdata1", "WiredTiger", ".minio.sys")


def _patterns(lines: Iterable[str]) -> list[Any]:
    """Compiles gitignore lines to patterns, skipping comments and invalid lines."""
    found: list[Any] = []
    for line in lines:
        with suppress(ValueError, re.error):  # as git, which skips what it cannot read
            found += [pattern for pattern in GitIgnoreSpec.from_lines([line]).patterns if pattern.include is not None]
    return found


def _verdict(patterns: Iterable[Any], path: Path, base: Path) -> bool | None:
    """Returns whether the last pattern that matches excludes the path; None if none matches."""
    name = path.relative_to(base).as_posix() + ("/" if path.is_dir() else "")
    return next((bool(pattern.include) for pattern in reversed(list(patterns)) if pattern.match_file(name)), None)


class Exclusions:
    """Decides which paths stay out of the image. `base` has the .dockerignore. A rule that excludes all of `dags` is
    about something else, such as Astronomer's separate upload of it. So is a rule of .dockerignore for all of a
    directory that Compose mounts."""

    def __init__(self, base: Path, dags: Path, mounted: Iterable[Path] = (), top: Path | None = None) -> None:
        self._base, self._dags = base, dags
        self._top = top or repository_of(base) or base
        self._git = cache(self._git_patterns)
        lines = [line.strip() for line in text_of(base / ".dockerignore").splitlines()]
        rules = [(line[0] == "!", posixpath.normpath(line.lstrip("!/"))) for line in lines if line and line[0] != "#"]
        self.asked = {base / name for is_kept, name in rules if is_kept and ".." not in name.split("/")}
        self._docker = _patterns(f"!/{name}" if is_kept else f"/{name}" for is_kept, name in rules)
        self._whole = [path for path in (dags, *mounted) if path != base and path.is_relative_to(base)]

    def reason(self, path: Path) -> str:
        """Returns why the file, or all files of the directory, stay out; empty if they do not."""
        if path in self.asked and path.is_file():
            return ""
        if path.is_symlink() and (reason := self._reason_of_target(path)):
            return reason
        if path.is_dir():
            is_logs = path.name == "logs" and not any(path.glob("*.py"))
            if is_logs or path.name == "node_modules" or any(os.path.exists(path / mark) for mark in _LOCAL_MARKS):
                return LOCAL
            if (path.name.startswith(".") and path.name != ".dbt") or is_shared(path):
                return CREDENTIALS
            is_wanted = any(wanted.is_relative_to(path) for wanted in (self._dags, *self.asked))
            return ".gitignore" if not is_wanted and self._is_gitignored(path) else ""
        if _LOCAL_FILES.fullmatch(path.name):
            return LOCAL
        if path.name.startswith(".") or _CREDENTIALS.fullmatch(path.name) or _has_private_key(path):
            return CREDENTIALS
        return ".dockerignore" if self._is_dockerignored(path) else ".gitignore" if self._is_gitignored(path) else ""

    def _reason_of_target(self, link: Path) -> str:
        """Returns why a link's target stays out, or "". A link brings nothing that would stay out under its own
        name."""
        real, top = link.resolve(), self._top.resolve()
        if not real.is_relative_to(top):
            return CREDENTIALS if _CREDENTIALS.fullmatch(real.name) else ""
        inner = real.relative_to(top)
        chain = (self._top / part for part in (inner, *inner.parents[:-1]))
        return next(filter(None, map(self.reason, chain)), "")

    def is_tracked(self, path: Path) -> bool:
        return path in self._tracked

    def is_untracked(self, path: Path) -> bool:
        """Returns whether git tracks the DAG files, but not this file or directory."""
        return self._dags in self._tracked and path not in self._tracked

    def is_foreign(self, path: Path) -> bool:
        """Returns whether the path is a repository of its own, and no submodule."""
        return os.path.isdir(path / ".git") and path not in self._tracked

    def _is_dockerignored(self, path: Path) -> bool:
        """Returns whether .dockerignore excludes the path, except by rules that match a directory kept whole."""
        if not self._docker or not path.is_relative_to(self._base):
            return False
        whole = [
            directory.relative_to(self._base).as_posix() for directory in self._whole if path.is_relative_to(directory)
        ]
        return bool(_verdict((rule for rule in self._docker if not any(map(rule.match_file, whole))), path, self._base))

    def _is_gitignored(self, path: Path) -> bool:
        """Returns whether .gitignore rules exclude the path or a parent, and git does not track the path."""
        chain = [part for part in (*reversed(path.parents), path) if part.is_relative_to(self._top)]
        for depth, part in enumerate(chain):
            verdicts = (_verdict(self._git(base), part, base) for base in reversed(chain[:depth]))
            if next((verdict for verdict in verdicts if verdict is not None), False):
                return path not in self._tracked
        return False

    def _git_patterns(self, directory: Path) -> list[Any]:
        """Returns the directory's git ignore patterns, except those that would hide the DAG directory."""
        files = [directory / ".gitignore"]
        if directory == self._top:
            usual = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", "git/ignore")
            of_user = self._ask_git("config", "--path", "core.excludesFile").strip() or usual
            files = [directory / of_user, directory / ".git/info/exclude", *files]
        found = _patterns(line for path in files for line in text_of(path).splitlines())
        is_above = directory in self._dags.parents
        return [pattern for pattern in found if not (is_above and _verdict([pattern], self._dags, directory))]

    @cached_property
    def _tracked(self) -> set[Path]:
        """Returns the committed files, also of submodules, and their directories. .gitignore does not apply to them."""
        names = [Path(text) for text in self._ask_git("ls-files", "-z", "--recurse-submodules").split("\0")]
        return {self._top / path for path in {*names, *(parent for name in names for parent in name.parents)}}

    def _ask_git(self, *words: str) -> str:
        """Runs git with these arguments, and returns its output; empty if there is no git, or no repository."""
        command = ["git", "-c", "core.fsmonitor=false", "-C", str(self._top), *words]
        with suppress(OSError, subprocess.SubprocessError):
            return os.fsdecode(subprocess.run(command, capture_output=True, check=True, timeout=60).stdout)
        return ""


def has_password(path: Path) -> bool:
    """Returns whether it is a file of settings with a literal password. Those of dbt's profiles become secrets
    instead."""
    is_settings = path.suffix in _SETTINGS and path.name != "profiles.yml" and path.is_file()
    return is_settings and path.stat().st_size <= _KEY_BYTES_MAX and PASSWORD.search(text_of(path)) is not None


def has_secret(path: Path) -> bool:
    """Returns whether it is a small file, and no code, with an access key of AWS or the manifest of a Secret."""
    is_small = path.is_file() and path.suffix != ".py" and path.stat().st_size <= _KEY_BYTES_MAX
    return is_small and _SECRET.search(path.read_bytes()) is not None


def _has_private_key(path: Path) -> bool:
    """Returns whether the file contains a private key; Python files and large files are not searched."""
    if path.suffix == ".py" or path.stat().st_size > _KEY_BYTES_MAX:
        return False
    return _PRIVATE_KEY.search(path.read_bytes()) is not None


def walk(directory: Path) -> Iterator[Path]:
    """Yields the files below a directory, without hidden ones and virtual environments."""
    for path in entries(directory) if not (directory / "pyvenv.cfg").exists() else ():
        if not path.name.startswith("."):
            yield from (path,) if path.is_file() else walk(path)


def entries(directory: Path) -> Iterator[Path]:
    """Yields a directory's files and directories, sorted, without `__pycache__` and links that lead back to a
    parent."""
    for path in sorted(directory.iterdir()) if directory.is_dir() else ():
        leads_back = path.is_symlink() and any(
            os.path.exists(parent) and _is_in(parent, path) for parent in path.parents
        )
        if path.name != "__pycache__" and not leads_back and (os.path.isfile(path) or os.path.isdir(path)):
            yield path


def _is_in(inner: Path, outer: Path) -> bool:
    """Returns whether `inner` is at or below `outer` once symlinks are resolved."""
    return Path(os.path.realpath(inner)).is_relative_to(os.path.realpath(outer))


def is_hidden_from_airflow(path: Path, root: Path, syntax: str) -> bool:
    """Returns whether an .airflowignore keeps Airflow from looking for DAGs in the file. It can still be imported."""
    chain = [part for part in (*reversed(path.parents), path) if part.is_relative_to(root)]
    rules = [(directory, _airflowignore_lines(directory)) for directory in chain[:-1]]
    for depth, part in enumerate(chain):
        if syntax == "regexp":
            name = part.relative_to(root).as_posix()
            verdicts: Iterable[bool | None] = [
                any(_regex_matches(line, name) for _, lines in rules[:depth] for line in lines)
            ]
        else:
            verdicts = (_verdict(_patterns(lines), part, base) for base, lines in reversed(rules[:depth]))
        if next((verdict for verdict in verdicts if verdict is not None), False):
            return True
    return False


def _airflowignore_lines(directory: Path) -> list[str]:
    return list(
        filter(None, (line.partition("#")[0].rstrip() for line in text_of(directory / ".airflowignore").splitlines()))
    )


def _regex_matches(expression: str, name: str) -> bool:
    """Returns whether the expression matches anywhere in the name; an invalid one never matches."""
    try:
        return re.search(expression, name) is not None
    except re.error:  # as Airflow
        return False

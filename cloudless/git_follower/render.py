"""Renders a checkout into the resources of an app, as `compose up` does with a directory."""

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.api.v1 import app_pb2
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.errors import FailedPrecondition
from cloudless.git_follower.checkout import Checkout
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.compose_discovery import project_files
from cloudless.manifest.compose_model import ComposeModel
from cloudless.manifest.foreign.compose import origins
from cloudless.manifest.foreign.compose.storage import binds, private_files, unfetched
from cloudless.manifest.local_work import PLACEHOLDERS
from cloudless.resources.app import git

_SUFFIXES: Final = (".yaml", ".yml", ".json")
_PROBLEMS_SHOWN: Final = 5


def render(
    work: pb.GitWork,
    root: Path,
    env: bytes,
    app_names: Callable[[ComposeModel], Mapping[str, str]],
    submodules: tuple[Path, ...] = (),
) -> tuple[Parsed, app_pb2.AppSource]:
    """Parses a checkout's files, which get no variable of this process. Raises FailedPrecondition."""
    source = work.source
    directory = Path(os.path.realpath(root / source.path))
    settings = ComposeSettings(tuple(source.profiles), project_name=work.project, project_directory=str(directory))
    checkout = Checkout(directory, {}, settings, root=root, variables=env, app_names=app_names, submodules=submodules)
    if not checkout.contains(directory) or not directory.is_dir():
        raise FailedPrecondition(f"the commit has no directory {source.path}")
    sources = list(_sources(checkout, source.files))
    parsed = parse(sources, namespace=work.namespace, workstation=checkout)
    if parsed.problems:
        more = len(parsed.problems) - _PROBLEMS_SHOWN
        lines = [*map(str, parsed.problems[:_PROBLEMS_SHOWN]), *([f"... and {more} more"] if more > 0 else [])]
        raise FailedPrecondition("\n".join(lines))
    if not parsed.every:  # it would remove the whole app
        raise FailedPrecondition(f"there is no service or manifest in {', '.join(file.name for file in sources)}")
    for upload in parsed.uploads:
        if upload.directory.is_dir() and all(
            path.name in PLACEHOLDERS for path, _ in checkout.files_below(upload.directory)
        ):
            continue
        what = f"{upload.at}: {checkout.shown(upload.directory)} is too large to be mounted from a repository"
        what += ", or is listed as data, which a commit cannot import"
        raise FailedPrecondition(what, remedy="copy it into the image, or import it into a named volume")
    files = {file.name: file.data for file in sources}
    files |= {
        os.path.relpath(path, directory): data for project in parsed.projects for path, data in project.files.items()
    }
    files |= {git.ENV_FILE: env} if env and parsed.projects else {}
    flags = [*(("-f", file.name) for file in sources), *(("--profile", profile) for profile in source.profiles)]
    return parsed, app_pb2.AppSource(
        type="compose" if parsed.projects else "manifests",
        origin=source.url,
        files=files,  # type: ignore[arg-type]
        variables={name: value for project in parsed.projects for name, value in project.variables.items()},
        arguments=[word for flag in flags for word in flag],
    )


def _sources(checkout: Checkout, named: Sequence[str]) -> Iterator[Source]:
    """Yields the named files, else the Compose project's files, else the directory's manifests."""
    home = checkout.directory
    dotenv = _read(checkout, home / ".env") if checkout.is_file(home / ".env") else b""
    paths = [home / name for name in named] or project_files({}, home, dotenv)
    paths = paths or sorted(entry for entry in home.iterdir() if entry.suffix in _SUFFIXES and entry.name[0] != ".")
    if not paths:
        raise FailedPrecondition("the commit has no compose.yaml and no manifest", remedy="check --path, or give -f")
    for path in paths:
        yield Source(os.path.relpath(path, home), _read(checkout, path))


def _read(checkout: Checkout, path: Path) -> bytes:
    try:
        return checkout.read(path)
    except OSError as error:
        raise FailedPrecondition(f"cannot read {checkout.shown(path)}: {error.strerror}") from None


def unset_variables(parsed: Parsed) -> list[str]:
    """Returns a message for each of the first few variables that the files use and that have no value here."""
    return [warning.message for warning in parsed.warnings if warning.reason == origins.UNSET][:_PROBLEMS_SHOWN]


def commit_warnings(parsed: Parsed) -> list[str]:
    """Returns the first warnings about the repository's files or the app's variables. Others would repeat each
    commit."""
    reasons = (unfetched.REASON, private_files.REASON, binds.EMPTY, origins.UNSET)
    shown = [str(warning) for reason in reasons for warning in parsed.warnings if warning.reason == reason]
    return [text.encode(errors="replace").decode() for text in shown[:_PROBLEMS_SHOWN]]  # a name may be any bytes

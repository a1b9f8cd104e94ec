"""Defines the table columns and the description of apps."""

from collections.abc import Container, Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import app_pb2
from cloudless.core.syntax.labels import APP as APP_LABEL
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.ctl.app import App
from cloudless.ctl.output import formats
from cloudless.ctl.output.file_names import FileNames
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.app import updates
from cloudless.ctl.resources.describe import block, metadata_lines, pair, rows
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import app_git_pb2

HISTORY_HEADINGS: Final = ("REVISION", "AGE", "BY", "CAUSE", "COMMIT", "OUTCOME")


def current(item: app_pb2.App) -> app_pb2.AppRevision:
    """Returns the app's current revision; its number is 0 if nothing was applied yet."""
    return item.history[-1] if item.history else app_pb2.AppRevision()


def history_rows(item: app_pb2.App, now_ms: int) -> list[tuple[str, ...]]:
    return [
        (
            str(revision.number),
            age(revision.created_at_ms, now_ms),
            revision.actor,
            revision.cause or "-",
            _commit(revision.commit),
            _outcome(revision),
        )
        for revision in item.history
    ]


def _outcome(revision: app_pb2.AppRevision) -> str:
    return ": ".join(filter(None, (revision.outcome, revision.failure))) or "-"


def _commit(commit: app_git_pb2.AppCommit) -> str:
    return f"{commit.id[:8]} {commit.subject}".strip() or "-"


def _status(item: Any) -> dict[str, Any]:
    """Returns the app's status as a dict, with its history, update and git fields added."""
    record = formats.plain(item)
    return dict(record.get("status", {})) | {key: record[key] for key in ("history", "update", "git") if key in record}


def _ready(status: app_pb2.AppStatus, form: str) -> str:
    """Formats the counts of ready and of all workloads. A sleeping app shows 0 ready, although the API counts a
    sleeping workload as ready because it needs no attention."""
    return form.format(0 if status.phase == "Sleeping" else status.ready_workloads, status.workloads)


def _traffic(app: App, item: app_pb2.App) -> Iterator[str]:
    """Yields the lines about the traffic of the app's workloads, if the app is running."""
    from cloudless.ctl.resources.workload import traffic

    names = [member.name for member in current(item).members if member.kind == "Workload"]
    if item.status.phase == "Running":
        yield from traffic.described(app, item.metadata.namespace, names)


def _file_names(app: App, item: app_pb2.App) -> FileNames:
    """Returns the names that a Compose app's services have in its file."""
    names, project = FileNames(), item.metadata.labels.get(COMPOSE_PROJECT)
    for kind in ("Workload", "Service") if project else ():
        names.learn(kind, app.fabric.listed(kind, [(item.metadata.namespace, "")], f"{COMPOSE_PROJECT}={project}"))
    return names


def _several_writers(app: App, item: app_pb2.App) -> list[str]:
    """Describes the app's volumes that have several writers, which its status does not show because all replicas
    run."""
    from cloudless.problems.model import Facts
    from cloudless.problems.rules import writers

    key = item.metadata.namespace, item.metadata.name
    volumes = list(app.fabric.listed("Volume", [key], f"{APP_LABEL}={item.metadata.name}"))
    workloads = list(app.fabric.listed("Workload", [key], "")) if volumes else []
    problems = writers.problems(Facts(now_ms=app.clock.now_ms(), volumes=volumes, workloads=workloads))
    return [f"{problem.reason}: {problem.cause}; {problem.next_step}" for problem in problems]


def _member(member: app_pb2.AppMember, present: Container[tuple[str, str]]) -> str:
    """Formats a member as `kind/name`, marked if it is not deployed: the revision still lists what `compose down`
    removed."""
    is_gone = member.kind in ("Workload", "Service") and (member.kind, member.name) not in present
    return f"{member.kind.lower()}/{member.name}{' (not deployed)' if is_gone else ''}"


def _describe(app: App, item: app_pb2.App) -> Iterator[str]:
    from cloudless.ctl.resources.app.audiences import audience_lines
    from cloudless.ctl.resources.app.git import git_lines

    revision, status = current(item), item.status
    names, is_compose = _file_names(app, item), revision.source_type == "compose"
    yield from metadata_lines(item)
    yield pair("Status", ": ".join(filter(None, (status.phase, names.reworded_status(status.message)))))
    yield pair("Ready", _ready(status, "{} of {} services" if is_compose else "{} of {} workloads"))
    if revision.number:
        yield pair("Source", ", ".join(filter(None, (revision.source_type, revision.origin))))
    yield from git_lines(item, app.clock.now_ms())
    if problems := _several_writers(app, item):
        yield from block("Problems", map(names.reworded, problems))
    if status.orphans:
        yield pair(
            "Orphans", ", ".join(names.reworded(f"{orphan.kind.lower()}/{orphan.name}") for orphan in status.orphans)
        )
    ways = audience_lines(app, item.metadata.namespace, item.metadata.name, with_outages=True)
    yield from block("Ways in", [names.reworded(line) for line in ways])
    yield from _traffic(app, item)
    present = {
        (kind, record.metadata.name)
        for kind in ("Workload", "Service")
        for record in app.fabric.listed(kind, [(item.metadata.namespace, "")], f"{APP_LABEL}={item.metadata.name}")
    }
    yield from block("Resources", [_member(member, present) for member in revision.members])
    if revision.images:  # it has only those whose digest is known
        yield from block("Images", rows(("IMAGE", "DIGEST"), sorted(revision.images.items())))
    yield from updates.update_lines(item, app.clock.now_ms())
    yield from block("Revisions", rows(HISTORY_HEADINGS, history_rows(item, app.clock.now_ms())))


_COLUMNS: Final = (
    NAME_COLUMN,
    Column("STATUS", lambda item, _: item.status.phase),
    Column("READY", lambda item, _: _ready(item.status, "{}/{}")),
    Column("REVISION", lambda item, _: str(current(item).number or "-")),
    Column("SOURCE", lambda item, _: current(item).source_type or "-"),
    Column("UPDATE", lambda item, _: updates.column(item.update)),
    AGE_COLUMN,
    Column("MESSAGE", lambda item, _: item.status.message or "-"),
    Column("ORIGIN", lambda item, _: current(item).origin or "-", wide=True),
    Column("COMMIT", lambda item, _: current(item).commit.id[:8] or "-", wide=True),
)
STUB: Final = Stub(registered("App"))
APP: Final = standard(STUB, _COLUMNS, describe=_describe, status=_status)

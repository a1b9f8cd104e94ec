"""Reports a change of an app, and waits for it."""

from typing import TYPE_CHECKING, Final

from cloudless.changes.finding import Finding, other_warnings
from cloudless.core.syntax.labels import APP
from cloudless.ctl.app import App
from cloudless.ctl.output import formats
from cloudless.ctl.resources.app.resource import current
from cloudless.ctl.resources.app.trial import Trial
from cloudless.ctl.resources.workload import wait as waiting

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2, types_pb2

_WORDS: Final = {"updated": "configured", "kept": "kept: it is no longer in the app, and may hold data"}


def report(app: App, answer: app_pb2.RollbackAppResponse, format: str, *, dry_run: bool) -> None:
    """Prints the findings, warnings and changes in the response of a RollbackApp."""
    for finding in map(Finding.of, answer.plan.findings):
        app.note_finding(finding)
    for warning in other_warnings(answer):
        app.note(f"warning: {warning}")
    print_changes(app, answer, format, dry_run=dry_run)


def print_changes(
    app: App, answer: app_pb2.ApplyAppResponse | app_pb2.RollbackAppResponse, format: str, *, dry_run: bool
) -> None:
    """Prints each changed resource of the app, and then the app's own change and revision."""
    app.flush_lines()  # a wait may follow
    suffix, number = " (dry run)" if dry_run else "", current(answer.app).number
    lines = [
        f"{change.kind.lower()}/{change.name} {_WORDS.get(change.changed, change.changed)}{suffix}"
        for change in answer.changes
        if change.changed != "unchanged"
    ]
    name = answer.app.metadata.name
    lines.append(f"app/{name} {_WORDS.get(answer.changed, answer.changed)}, revision {number}{suffix}")
    result = {"name": name, "changed": answer.changed, "revision": number}
    result |= formats.plain(answer.plan) if answer.plan.findings else {}
    formats.print_result(
        app, format, result | {"changes": [formats.plain(change) for change in answer.changes]}, *lines
    )


def note_protection(app: App, item: app_pb2.App) -> None:
    """Prints a note on how the volumes of the app's workloads are protected."""
    from cloudless.ctl.resources.volume import summary

    members = current(item).members
    summary.note_protection(
        app, {(item.metadata.namespace, member.name) for member in members if member.kind == "Workload"}
    )


def await_workloads(app: App, item: app_pb2.App, *, timeout_ms: int) -> None:
    """Waits for the app's workloads and ingresses, and reports the result. Raises CloudlessError if a workload of the
    current revision fails, or is not available in time."""
    keys = [(item.metadata.namespace, member.name) for member in current(item).members if member.kind == "Workload"]
    reported: set[tuple[str, str]] = set()

    def report_obstacle(workload: types_pb2.Workload) -> None:
        """Prints why a workload is not ready yet, once per workload and reason."""
        # No error: a workload may crash until the database that it needs has started.
        name, status = workload.metadata.name, workload.status
        if status.reason and (name, status.reason) not in reported:
            reported.add((name, status.reason))
            describe = f"cloudlessctl describe workload {name} -n {workload.metadata.namespace}"
            app.note(f"waiting for workload/{name}: {status.message}; see `{describe}`")

    with Trial(app, item, timeout_ms=timeout_ms).followed():
        if keys:
            waiting.available(app, keys, timeout_ms=timeout_ms, done=lambda _: None, check=report_obstacle)
    ingresses = app.fabric.listed("Ingress", [(item.metadata.namespace, "")], f"{APP}={item.metadata.name}")
    if routed := [(ingress.metadata.namespace, ingress.metadata.name) for ingress in ingresses]:
        from cloudless.ctl.resources.ingress import wait as serving

        if silent := serving.failing(app, routed, timeout_ms=timeout_ms):
            app.note(f"app/{item.metadata.name} runs, but its site does not answer")
            serving.require_answers(silent)
            return
    app.note(f"app/{item.metadata.name} is ready")

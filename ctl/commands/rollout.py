"""Implements `rollout`, which shows and controls the replacement of a workload's replicas."""

from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import Command, command, group, with_examples
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.targets import targets
from cloudless.ctl.resources.workload import status as verdicts
from cloudless.ctl.resources.workload import wait as waiting
from cloudless.ctl.resources.workload.resource import WORKLOAD, source
from cloudless.errors import FailedPrecondition, NotFound

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2, types_pb2

rollout = group("rollout", "Show, pause, promote, undo or restart rollouts.")
_Names = Annotated[tuple[str, ...], typer.Argument(metavar="NAME...", autocompletion=options.names_of("workload"))]
_DIGEST_SHOWN: Final = len("sha256:") + 12
_DONE: Final = {"Pause": "paused", "Resume": "resumed", "Promote": "promoted", "Undo": "rolled back"}


def _keys(app: App, names: tuple[str, ...]) -> list[tuple[str, str]]:
    """Returns the namespace and name of each workload that the arguments name. Raises for another kind."""
    words = names[1:] if len(names) > 1 and names[0] in WORKLOAD.kind.names else names
    keys = []
    for kind, name in targets(words, default_type="workload"):
        if resources.find(kind) is not WORKLOAD:
            raise usage(f"{kind}/{name} has no rollout")
        keys.append((app.namespace, name))
    return keys


@command("restart")
def restart(app: App, *, names: _Names, erase_data: options.EraseData = False) -> None:
    """Replace all replicas with a new rollout.

    Image tags are resolved again according to the pull policy, so `:latest` gets the registry's current image.

    \b
    cloudlessctl rollout restart web
    """
    for namespace, name in _keys(app, names):
        request = control_pb2.RestartWorkloadRequest(namespace=namespace, name=name, erase_data=erase_data)
        rpc.RestartWorkload(app.client, request)
        app.print(f"workload/{name} restarted")


@command("status")
def status(
    app: App,
    *,
    names: _Names,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until the rollout is complete.")] = True,
    timeout: options.Timeout = "5m",
) -> int:
    """Show rollout progress until it completes or needs manual action.

    Fails as soon as a rollout fails or is rolled back.

    \b
    cloudlessctl rollout status web --timeout 10m
    """
    code = 0
    timeout_ms = duration_ms(timeout, "--timeout")
    for namespace, name in _keys(app, names):
        workload = WORKLOAD.get(app, name)
        if wait and not verdicts.is_available(workload):
            waiting.rolled_out(app, (namespace, name), timeout_ms=timeout_ms)
            workload = WORKLOAD.get(app, name)
        app.print(f"workload/{name} generation {workload.generation} is {_describe_progress(workload)}")
        if wait and field_word(workload.rollout, "phase") in ("Failed", "RolledBack"):
            code = FailedPrecondition.exit_code
    return code


def _describe_progress(workload: types_pb2.Workload) -> str:
    """Returns one line with the rollout's state and counts, or with a job's status and message."""
    state = workload.status
    if verdicts.has_runs(workload):
        return f"{verdicts.status(workload).lower()}: {state.message or 'no run yet'}"
    counts = f"{state.updated} of {state.desired} updated, {state.ready} ready"
    phase = verdicts.rollout_phase(workload)
    if phase == "Degraded":
        return f"degraded: {counts}; {state.message}"
    words = {
        "Paused": "paused",
        "AwaitingPromotion": "waiting to be promoted",
        "Failed": "stopped: it failed",
        "RolledBack": "rolled back" if verdicts.is_available(workload) else "being rolled back",
    }
    done = words.get(phase) or ("complete" if verdicts.is_available(workload) else "in progress")
    told = f"; {workload.rollout.message}" if workload.rollout.message else ""
    return f"{done}: {counts}{told}"


@command("history")
def history(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("workload"))],
    revision: Annotated[
        int | None, typer.Option("--revision", metavar="GENERATION", min=1, help="Show the spec of this generation.")
    ] = None,
    format: options.DataOutput = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List the retained generations of a workload. The newest is the current one.

    \b
    cloudlessctl rollout history web
    cloudlessctl rollout history web --revision 3
    """
    ((namespace, name),) = _keys(app, (name,))
    request = control_pb2.ListRevisionsRequest(namespace=namespace, name=name)
    revisions = list(rpc.ListRevisions(app.client, request).revisions)
    if revision is not None:
        revisions = [kept for kept in revisions if kept.generation == revision]
        if not revisions:
            raise NotFound(
                f"generation {revision} of workload {name!r} is not in its history",
                remedy=f"`cloudlessctl rollout history {name}` lists the retained generations",
            )
    if format == "json":
        app.print(formats.to_json({"items": [formats.plain(kept) for kept in revisions]}))
    elif format == "yaml" or revision is not None:
        app.print("---\n".join(formats.to_yaml(_document(name, namespace, kept)) for kept in revisions), end="")
    else:
        _print_history(app, revisions, WORKLOAD.get(app, name), no_headers)


def _document(name: str, namespace: str, revision: types_pb2.WorkloadRevision) -> dict[str, object]:
    """Returns the workload's manifest at one revision."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.spec import Metadata, WorkloadSpec
    from cloudless.manifest.encode import manifest

    return manifest(Metadata(name, namespace), from_proto(revision.spec, WorkloadSpec))


def _print_history(
    app: App, revisions: list[types_pb2.WorkloadRevision], workload: types_pb2.Workload, no_headers: bool
) -> None:
    """Prints a table of the workload's revisions, marking the current, stable and failed ones."""
    now_ms = app.clock.now_ms()
    rows = []
    for kept in revisions:
        marks = []
        if kept.generation == workload.generation:
            marks.append("now")
        if kept.generation == workload.rollout.stable_generation:
            marks.append("stable")
        if kept.failure:
            marks.append(f"failed: {kept.failure}")
        images = ", ".join(_with_digest(container, kept.image_digests) for container in kept.spec.containers)
        rows.append(
            [str(kept.generation), age(kept.created_at_ms, now_ms), images, kept.change_cause or "-", " ".join(marks)]
        )
    table.show(app, ["GENERATION", "AGE", "RUNS", "CAUSE", ""], rows, show_header=not no_headers)


def _with_digest(container: spec_pb2.Container, digests: Any) -> str:
    """Returns the container's source, followed by its shortened image digest if one is known."""
    digest = digests.get(container.image, "")
    return f"{source(container)}@{digest[:_DIGEST_SHOWN]}" if digest else source(container)


def _control(
    app: App,
    names: tuple[str, ...],
    action: str,
    to_generation: int = 0,
    *,
    erase_data: bool = False,
    allow_wider: bool = False,
) -> list[types_pb2.Workload]:
    """Sends a rollout action for each named workload, prints the result, and returns the workloads."""
    changed = []
    for namespace, name in _keys(app, names):
        request = control_pb2.ControlRolloutRequest(
            namespace=namespace,
            name=name,
            action=f"ROLLOUT_ACTION_{action.upper()}",
            to_generation=to_generation,
            erase_data=erase_data,
            allow_wider=allow_wider,
        )
        workload = rpc.ControlRollout(app.client, request).workload
        how = f" as generation {workload.generation}" if action == "Undo" else ""
        app.print(f"workload/{name} {_DONE[action]}{how}")
        changed.append(workload)
    return changed


def _action_command(name: str, action: str, help: str) -> Command:
    """Returns a `rollout` subcommand that applies the action to the named workloads."""

    @command(name, help=with_examples(help, f"rollout {name} web"))
    def run(app: App, *, names: _Names) -> None:
        _control(app, names, action)

    return run


@command("undo")
def undo(
    app: App,
    *,
    names: _Names,
    to_revision: Annotated[
        int,
        options.number(
            "--to-revision", "Generation to restore; the last complete one by default.", metavar="GENERATION", max=None
        ),
    ] = 0,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until every replica is ready.")] = False,
    timeout: options.Timeout = "5m",
    erase_data: options.EraseData = False,
    allow_wider: options.AllowWider = False,
) -> None:
    """Roll back to an earlier generation, as a new rollout.

    \b
    cloudlessctl rollout undo web
    cloudlessctl rollout undo web --to-revision 3
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    changed = _control(app, names, "Undo", to_revision, erase_data=erase_data, allow_wider=allow_wider)
    if wait:
        keys = [(workload.metadata.namespace, workload.metadata.name) for workload in changed]
        waiting.available(app, keys, timeout_ms=timeout_ms, done=lambda found: None)


rollout.add(restart, status, history, undo)
rollout.add(_action_command("pause", "Pause", "Pause a rollout. Failed replicas are still replaced."))
rollout.add(_action_command("resume", "Resume", "Resume a paused rollout."))
rollout.add(
    _action_command("promote", "Promote", "Advance a canary to its next step, or switch a blue-green rollout now.")
)

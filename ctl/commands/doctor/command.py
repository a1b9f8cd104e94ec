"""`doctor` checks the whole fabric and suggests fixes. `cluster doctor` checks only the coordinators, one by one."""

import contextlib
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final

import typer

from cloudless import build
from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl import renewal
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.client.client import gather
from cloudless.ctl.commands.doctor import from_outside, lost_releases, password_logins, shared_settings
from cloudless.ctl.commands.doctor.findings import findings_of
from cloudless.ctl.commands.version import skew
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import span
from cloudless.ctl.resources.problem.facts import read_facts
from cloudless.errors import CloudlessError, DeadlineExceeded, PermissionDenied
from cloudless.findings import OK, PROBLEM, WARNING, Diagnosis, exit_code, in_words
from cloudless.identity.credentials import NEW_FOR_A_PERSON
from cloudless.problems import coordinator_checks
from cloudless.problems.model import Facts
from cloudless.problems.rules.coordinators import UNREACHABLE_STEP

if TYPE_CHECKING:
    pass

_ALL_SILENT_STEP: Final = (
    "start it or check the network; if every coordinator is lost, see `cloudlessctl backup restore-fabric --help`"
)
ASK_TIMEOUT_MS: Final = 3_000
_MOVED_STEP: Final = "if its address has changed, correct `coordinators` in the contexts file"


@dataclass(frozen=True)
class StatusReply:
    """Holds one coordinator's status, or the error that kept it from answering."""

    address: str
    status: control_pb2.GetStatusResponse | None = None
    error: CloudlessError | None = None
    skew_ms: int = 0


@command("doctor")
def doctor(
    app: App,
    *,
    smoke_test: Annotated[
        bool, typer.Option("--smoke-test", help="Also run a container on each node, and call it as an app's users do.")
    ] = False,
    node: Annotated[str, typer.Option("--node", metavar="NODE", help="Run the smoke test, on this node only.")] = "",
    format: options.DataOutput = "table",
) -> int:
    """Diagnose problems in the fabric and suggest fixes.

    Checks your certificate and clock and every coordinator, and reports all that `get problems -A` lists: backups,
    nodes, the object store, volumes, snapshots, workloads, ingresses and workflows. For more checks, run
    `cloudless-agent doctor` on the device. Exits with status 1 if data, an ingress or the fabric itself fails;
    warnings, such as a failing workload, do not count.

    It also connects to the ingress from this computer. --smoke-test repeats the last step of `machine add`, which
    needs an administrator: a container must start, resolve names, and answer another node and the ingress.

    \b
    cloudlessctl doctor
    cloudlessctl doctor --smoke-test
    cloudlessctl doctor -o json
    """
    app.settings.update({"stale": True})  # so that nodes are reported even without a leader
    asked = ask_all(app)
    own_clock = coordinator_checks.own_clock(_skews_ms(asked))
    findings = [*_certificate(app), *own_clock, *_compare(asked), *_log_rollback(app, asked)]
    if statuses := _statuses(asked):
        findings += _fabric(app, statuses)
        findings += _smoke_tests(app, node) if smoke_test or node else ()
    return _show(app, [*findings, *_versions(statuses, findings)], format)


@command("doctor")
def of_coordinators(app: App, *, format: options.DataOutput = "table") -> int:
    """Diagnose problems in the coordinators and suggest fixes.

    Exits with status 1 if it finds a problem; warnings do not count.

    \b
    cloudlessctl cluster doctor
    """
    asked = ask_all(app)
    own = findings_of(Facts(app.clock.now_ms(), _statuses(asked)))
    return _show(app, [*_compare(asked), *own, *_versions(_statuses(asked), own), *_log_rollback(app, asked)], format)


def _show(app: App, findings: list[Diagnosis], format: str) -> int:
    """Prints the findings and returns the exit status."""
    if format == "table":
        app.print_lines(in_words(findings))
    else:
        formats.print_data(app, format, [vars(finding) for finding in findings])
    return exit_code(findings)


def _certificate(app: App) -> list[Diagnosis]:
    """Checks the context's certificate. Other commands renew it silently before it expires; only this check reports a
    failed renewal."""
    not_renewed = renewal.renew_or_explain(app)
    expires_at_ms = app.context.expires_at_ms
    left_ms = expires_at_ms - app.clock.now_ms()
    whose = f"the certificate of {app.context.user}"
    if not expires_at_ms:
        return []
    if left_ms <= 0:
        remedy = f"check the clock; if it is right, {NEW_FOR_A_PERSON}"
        return [Diagnosis(PROBLEM, "certificate", f"{whose} has expired", remedy)]
    if not_renewed:
        text = f"{whose} expires in {span(left_ms)} and was not renewed: {not_renewed}"
        return [Diagnosis(WARNING, "certificate", text, f"fix this before it expires; afterwards, {NEW_FOR_A_PERSON}")]
    return [Diagnosis(OK, "certificate", f"{whose} is valid for another {span(left_ms)}")]


def _skews_ms(asked: list[StatusReply]) -> list[int]:
    return [reply.skew_ms for reply in asked if reply.status is not None]


def _statuses(asked: list[StatusReply]) -> list[control_pb2.GetStatusResponse]:
    return [reply.status for reply in asked if reply.status is not None]


def _fabric(app: App, statuses: list[control_pb2.GetStatusResponse]) -> list[Diagnosis]:
    """Returns the findings about nodes, workloads, data, routes, settings, logins and releases.

    The facts are read here, not by `ListProblems`: this works without a leader.
    """
    facts, unread = read_facts(app, statuses, None)
    failures = [
        Diagnosis(PROBLEM if what == "nodes" else WARNING, what, f"cannot be listed: {error.message}", error.remedy)
        for what, error in unread.items()
        if not isinstance(error, PermissionDenied)
    ]
    if isinstance(error := unread.get("nodes"), PermissionDenied):
        # Having a role in only some namespaces is not an error, but the report is incomplete.
        failures.append(Diagnosis(WARNING, "nodes", f"not checked: {error.message}", error.remedy))
    settings = shared_settings.compare(statuses, [view.node for view in facts.nodes or ()])
    routes = from_outside.of_ingresses(facts.ingresses)
    releases = lost_releases.findings(app, facts.nodes or ())
    return [*findings_of(facts), *settings, *routes, *password_logins.findings(app), *releases, *failures]


def _smoke_tests(app: App, only: str) -> list[Diagnosis]:
    """Runs the smoke test on the node `only`, or on every node, and returns the findings."""
    from cloudless.ctl.commands.doctor import smoke_test

    app.settings.update({"stale": False})
    views = rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0]
    found: list[Diagnosis] = []
    for name in [only] if only else [view.node.id for view in views]:
        found += (
            replace(finding, check=f"smoke test of {name}") for finding in smoke_test.run(app, name, needs_ingress=True)
        )
    return found


def _compare(asked: list[StatusReply]) -> list[Diagnosis]:
    """Checks the coordinators' reachability, quorum, leader, logs and clocks, and returns the findings in that
    order."""
    if statuses := _statuses(asked):
        return [
            *_check_reachable(asked),
            *coordinator_checks.compare(statuses),
            coordinator_checks.clocks(_skews_ms(asked)),
        ]
    # A restarted coordinator waits for a leader before it can authorise calls.
    if any(isinstance(reply.error, DeadlineExceeded) for reply in asked):
        return [*_check_reachable(asked), coordinator_checks.LEADERLESS_SINCE_START]
    return _check_reachable(asked)


def ask_all(app: App) -> list[StatusReply]:
    """Queries each coordinator that the context or another coordinator knows, once."""
    done: dict[str, StatusReply] = {}
    waiting = list(dict.fromkeys(_addresses(app)))
    while waiting:
        answers = gather([partial(_ask, app, address) for address in waiting])
        done.update(zip(waiting, answers, strict=True))
        known = [
            view.coordinator.api_addresses
            for reply in answers
            if reply.status is not None
            for view in reply.status.coordinators
            if view.role != "removed"
        ]
        waiting = [addresses[0] for addresses in known if addresses and not set(addresses) & set(done)]
        waiting = list(dict.fromkeys(waiting))
    # Several addresses may belong to one coordinator.
    found: dict[str, StatusReply] = {}
    for reply in done.values():
        found.setdefault(reply.status.coordinator_id if reply.status is not None else reply.address, reply)
    reached = {address for reply in found.values() if reply.status for view in reply.status.coordinators
               if view.asked for address in view.coordinator.api_addresses}  # fmt: skip
    return [reply for reply in found.values() if reply.status is not None or reply.address not in reached]


def _addresses(app: App) -> tuple[str, ...]:
    """Returns the context's coordinator addresses, or the current ones if the coordinators have moved."""
    app.client.locate()
    if not app.client.moved_from:
        return app.context.coordinators
    with contextlib.suppress(CloudlessError):  # any response names the current addresses
        rpc.ListCoordinators(app.client, control_pb2.ListCoordinatorsRequest())
    return app.client.addresses


def _ask(app: App, address: str) -> StatusReply:
    """Fetches one coordinator's status and measures its clock skew. An error is returned in the reply."""
    client = app.client_at((address,), timeout_ms=ASK_TIMEOUT_MS)
    try:
        before_ms = app.clock.now_ms()
        status = rpc.GetStatus(client, control_pb2.GetStatusRequest())
        return StatusReply(address, status, skew_ms=status.wall_clock_ms - (before_ms + app.clock.now_ms()) // 2)
    except CloudlessError as error:
        return StatusReply(address, error=error)
    finally:
        client.close()


def _check_reachable(asked: list[StatusReply]) -> list[Diagnosis]:
    """Returns an OK naming the coordinators that answered, and a problem for each that did not."""
    found = []
    views = [view.coordinator for reply in asked if reply.status is not None for view in reply.status.coordinators]
    ids = {address: known.id for known in views for address in known.api_addresses}
    for reply in asked:
        if reply.error is not None:
            remedy = UNREACHABLE_STEP if views else f"{_ALL_SILENT_STEP}; {_MOVED_STEP}"
            if (
                reply.error.reason == "CoordinatorCertificateInvalid"
            ):  # the coordinator is running, but a clock is wrong
                remedy = reply.error.remedy
            cause = reply.error.message
            text = cause if reply.address in cause else f"{reply.address}: {cause}"
            text = f"{ids[reply.address]}: {text}" if reply.address in ids else text
            found.append(Diagnosis(PROBLEM, "reachable", text, remedy))
    names = sorted(reply.status.coordinator_id for reply in asked if reply.status is not None)
    if names:
        found.insert(0, Diagnosis(OK, "reachable", f"{', '.join(names)} answer{'s' if len(names) == 1 else ''}"))
    return found


def _log_rollback(app: App, asked: list[StatusReply]) -> list[Diagnosis]:
    """Checks whether nodes have assignments newer than the log. They ignore the log until it passes that index."""
    led = [reply.status for reply in asked if reply.status is not None and reply.status.leader_id]
    if not led:
        return []
    request = control_pb2.ListEventsRequest(all_namespaces=True, type_prefix="cluster.set_back")
    try:
        events = rpc.ListEvents(app.client, request).events
    except CloudlessError:
        return []  # the user may not list events, or the fabric has other problems
    newest = max(status.applied_index for status in led)
    nodes = sorted({event.resource for event in events if int(event.metadata.get("known", 0)) > newest})
    if not nodes:
        return []
    named = ", ".join(nodes[:5]) + (", ..." if len(nodes) > 5 else "")
    text = f"the coordinators' log was rolled back: updates are ignored by {named}"
    remedy = "stop all coordinators, run `cloudlessctl backup restore-quorum --data-dir DIR` for one, and start it"
    return [Diagnosis(PROBLEM, "nodes' work", text, remedy)]


def _versions(statuses: list[control_pb2.GetStatusResponse], found: list[Diagnosis]) -> list[Diagnosis]:
    """Checks the CLI's version, which the fabric does not know. `found` covers skew within the fabric."""
    if not statuses:
        return []
    if advice := skew(build.version(), statuses[0].version):
        return [Diagnosis(WARNING, "cloudlessctl", *advice)]
    agree = not any(finding.check in ("versions", "agents") for finding in found)
    return [Diagnosis(OK, "versions", statuses[0].version)] if agree else []

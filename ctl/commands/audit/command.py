"""Implements `audit list`, `verify`, `export` and `reset`."""

import dataclasses
import re
import sys
from collections.abc import Iterator
from contextlib import closing, nullcontext
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import audit_pb2
from cloudless.api.v1.convert import from_proto
from cloudless.core.access.audit import OUTCOMES, AuditCheckpoint, AuditRecord
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.client.client import Client
from cloudless.ctl.commands.audit import export_file, verification
from cloudless.ctl.commands.audit.export_file import Header, Item
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant
from cloudless.errors import Unavailable

audit = group("audit", "List, verify and export the audit log.")

_PAGE_SIZE: Final = 1000
_BUNDLE_BYTES_MAX: Final = 2**20
_HEADER: Final = ("SEQ", "TIME", "ACTOR", "ACTION", "NAMESPACE", "RESOURCE", "OUTCOME", "COUNT", "SOURCE", "DETAIL")

_Coordinator = Annotated[
    str,
    typer.Option("--coordinator", metavar="HOST:PORT", help="Read this coordinator's copy.  [default: any]"),
]


@command("list")
def list_(
    app: App,
    *,
    since: Annotated[str, typer.Option("--since", metavar="TIME", help="Start: a date, time or age, such as 2h.")] = "",
    until: Annotated[str, typer.Option("--until", metavar="TIME", help="End: a date, time or age, such as 1h.")] = "",
    actor: Annotated[str, typer.Option("--actor", metavar="ACTOR", help="Such as user/alice, or a token's id.")] = "",
    resource: Annotated[str, typer.Option("--resource", metavar="KIND[/NAME]", help="Such as workload/web.")] = "",
    action: Annotated[str, typer.Option("--action", metavar="RPC", help="Such as Exec or DeleteWorkload.")] = "",
    outcome: Annotated[str, typer.Option("--outcome", metavar="OUTCOME", help=f"One of {', '.join(OUTCOMES)}.")] = "",
    limit: Annotated[
        int, typer.Option("--limit", metavar="COUNT", min=1, max=100_000, help="Show the newest COUNT records.")
    ] = 100,
    before: Annotated[
        int | None,
        typer.Option("--before", metavar="SEQ", min=1, help="Only records before this one: the next page."),
    ] = None,
    all_namespaces: options.AllNamespaces = False,
    format: options.DataOutput = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List audit records, oldest first.

    Shows all namespaces in which you are an admin, or the one of -n. Records without a namespace are for cluster
    admins. Times are in UTC unless they have an offset.

    \b
    cloudlessctl audit list --since 1h --outcome denied
    cloudlessctl audit list -n shop --resource secret/db --since 2026-01-31 -o json
    """
    request = audit_pb2.ListAuditRecordsRequest(
        namespace=app.explicit_namespace,
        all_namespaces=all_namespaces or not app.explicit_namespace,
        since_ms=_time_ms(app, since, "--since"),
        until_ms=_time_ms(app, until, "--until"),
        actor=actor,
        resource=resource,
        action=action,
        outcome=outcome,
        page_token=str(before or ""),
    )
    records: list[AuditRecord] = []
    while len(records) < limit:
        request.page_size = min(_PAGE_SIZE, limit - len(records))
        answer = rpc.ListAuditRecords(app.client, request)
        records.extend(from_proto(record, AuditRecord) for record in answer.records)
        request.page_token = answer.next_page_token
        if not request.page_token:
            break
    records.reverse()
    values, rows = map(export_file.plain, records), [_cells(record) for record in records]
    formats.print_list(app, format, values, _HEADER, rows, empty="No audit records found.", no_headers=no_headers)
    if request.page_token:
        app.note(f"# for older records, add --before {request.page_token}")


@command("export")
def export(app: App, *, coordinator: _Coordinator = "") -> None:
    """Print the whole audit log as JSON lines, with its signed checkpoints.

    `audit verify --file` checks the output without a fabric. Needs the admin role in every namespace.

    \b
    cloudlessctl audit export > audit.jsonl
    """
    for item in _fetch(app, coordinator):
        app.print(export_file.line(item))


@command("verify")
def verify(
    app: App,
    *,
    file: Annotated[
        str, typer.Option("--file", metavar="FILE", help="Check an export instead of the fabric; - for stdin.")
    ] = "",
    ca_file: Annotated[
        str, typer.Option("--ca-file", metavar="FILE", help="The fabric's trust bundle.  [default: the context's]")
    ] = "",
    anchors: Annotated[
        tuple[str, ...],
        typer.Option("--anchor", metavar="SEQ:HASH", help="Require this record, from an earlier run; repeatable."),
    ] = (),
    coordinator: _Coordinator = "",
    format: options.DataOutput = "table",
) -> int:
    """Check that no audit record was changed, removed or reordered.

    Recomputes every hash and checks the signatures on this machine. Exits with status 1 if it finds a problem.

    \b
    cloudlessctl audit verify
    cloudlessctl audit verify --file audit.jsonl --ca-file ca.pem
    """
    if file and coordinator:
        raise usage("--file and --coordinator exclude each other")
    expected = dict(map(_parse_anchor, anchors))
    bundle = _bundle(ca_file) if ca_file else app.context.bundle.encode()
    report = verification.verify(_read(file) if file else _fetch(app, coordinator), bundle, expected)
    checkpoint = report.checkpoint
    anchor = f"{checkpoint.sequence}:{checkpoint.hash}"
    if format != "table":
        result = {
            "intact": not report.problems,
            "coordinator": report.coordinator,
            "records": report.records,
            "firstSequence": checkpoint.first_sequence,
            "anchor": anchor,
            "signer": report.signer,
            "signedAtMs": checkpoint.time_ms,
            "problems": [dataclasses.asdict(problem) for problem in report.problems],
        }
        formats.print_data(app, format, result)
    elif report.problems:
        for problem in report.problems:
            app.print(f"{problem.reason}: {problem.message}")
        app.note(f"The audit log from coordinator {report.coordinator} failed verification.")
        app.note("Keep this copy as evidence, and compare it with another coordinator's: --coordinator HOST:PORT")
    else:
        app.print(
            f"Records {checkpoint.first_sequence} to {checkpoint.sequence} from coordinator {report.coordinator} are "
            f"intact, signed by {report.signer} at {instant(checkpoint.time_ms)}."
        )
        app.print(f"Anchor: {anchor}")
    return 1 if report.problems else 0


@command("reset")
def reset(
    app: App, *, yes: Annotated[bool, typer.Option("--yes", help="Confirm that all records are deleted.")] = False
) -> None:
    """Delete a damaged audit log on every coordinator, and begin a new one.

    Use it only if no coordinator has an intact copy. It is refused while the log can still be signed and pruned. The
    first record of the new log names you.

    \b
    cloudlessctl audit export > damaged.jsonl && cloudlessctl audit reset --yes
    """
    if not yes:
        raise usage("this deletes all audit records", "export them first, then add --yes")
    rpc.ResetAuditLog(app.client, audit_pb2.ResetAuditLogRequest())
    app.print("audit log reset")


def _fetch(app: App, address: str) -> Iterator[Item]:
    """Yields the whole audit log from the coordinator at `address`, or from any if that is empty."""
    with closing(app.client_at([address])) if address else nullcontext(app.client) as client:
        yield from _items(client)


def _items(client: Client) -> Iterator[Item]:
    """Yields the header, the checkpoints and the records that a coordinator exports."""
    messages, end = rpc.ExportAuditLog(client, audit_pb2.ExportAuditLogRequest())
    try:
        first = next(messages, None)
        if first is None:
            raise Unavailable("the coordinator sent no audit log", reason="StreamBroken", remedy="try again")
        yield Header(trust_domain=first.trust_domain, coordinator=first.coordinator)
        yield from _checkpoints_and_records(first)
        for message in messages:
            yield from _checkpoints_and_records(message)
    finally:
        end()


def _checkpoints_and_records(message: audit_pb2.ExportAuditLogResponse) -> Iterator[Item]:
    yield from (from_proto(checkpoint, AuditCheckpoint) for checkpoint in message.checkpoints)
    yield from (from_proto(record, AuditRecord) for record in message.records)


def _read(name: str) -> Iterator[Item]:
    """Yields the items of an export file; `-` is stdin."""
    try:
        with nullcontext(sys.stdin.buffer) if name == "-" else Path(name).open("rb") as file:
            yield from export_file.read(file)
    except OSError as error:
        raise usage(f"--file: cannot read {name}: {error.strerror}") from None


def _bundle(name: str) -> bytes:
    """Reads the trust bundle from the file of `--ca-file`."""
    try:
        with Path(name).open("rb") as file:
            return file.read(_BUNDLE_BYTES_MAX)
    except OSError as error:
        raise usage(f"--ca-file: cannot read {name}: {error.strerror}") from None


def _parse_anchor(text: str) -> tuple[int, str]:
    """Parses `SEQ:HASH` into the sequence number and the hash, or raises a usage error."""
    found = re.fullmatch(r"([0-9]{1,18}):([0-9a-f]{64})", text)
    if found is None:
        raise usage(f"--anchor: {text!r} is not of the form SEQ:HASH", "use the anchor that `audit verify` printed")
    return int(found[1]), found[2]


def _time_ms(app: App, text: str, flag: str) -> int:
    """Parses a date, time or age into Unix milliseconds. Returns 0 if no time is given."""
    if not text:
        return 0
    if not re.match(r"\d{4}-", text):
        return max(1, app.clock.now_ms() - duration_ms(text, flag))
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise usage(f"{flag}: {text!r} is not a time", "use 2026-01-31, 2026-01-31T12:00:00Z or 2h") from None
    return max(1, int(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp() * 1000))


def _cells(record: AuditRecord) -> list[str]:
    """Returns the table cells of an audit record."""
    actor = f"{record.actor} ({record.token_id})" if record.token_id not in record.actor else record.actor
    outcome = f"{record.outcome}: {record.reason}" if record.reason else record.outcome
    texts = (actor, record.action, record.namespace, record.resource, outcome, str(record.count), record.source)
    return [str(record.sequence), instant(record.time_ms), *(text or "-" for text in texts), record.detail]


audit.add(list_, verify, export, reset)

"""Implements `backup now`, which protects the present state of everything."""

from cloudless.api import rpc
from cloudless.api.v1 import offsite_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import copies
from cloudless.ctl.output import formats
from cloudless.ctl.output.table import safe
from cloudless.ctl.resources.stub import Query


@command("now")
def now(app: App, *, timeout: options.Timeout = "48h", format: options.DataOutput = "table") -> None:
    """Protect the present data of the whole fabric, or with -n of one namespace.

    It takes a snapshot of every volume that is not exempt, and of every bucket with a destination, so each app gets a
    restore point. With an off-site target, it waits until those are there, together with the apps, the images and the
    control plane. Each volume keeps the last 3 of these snapshots, beside those of its schedule.

    A resource that cannot be protected does not stop the others, and the command then exits with status 1.

    \b
    cloudlessctl backup now
    """
    timeout_ms, is_whole = duration_ms(timeout, "--timeout"), not app.explicit_namespace
    done, failures = copies.take(app, Query(all_namespaces=True) if is_whole else Query(app.namespace), timeout_ms)
    lines, uncovered = [f"{name} has a new snapshot" for name in done], list[str]()
    try:
        request = offsite_pb2.GetOffsiteStatusRequest(omit_coverage=True)
        if is_whole and rpc.GetOffsiteStatus(app.client, request).HasField("target"):
            copies.read_back(app)
            if not failures:
                uncovered = list(map(copies.described, copies.await_target(app, timeout_ms).uncovered))
                lines += ["The off-site target is up to date.", *(f"  Not covered: {gap}" for gap in uncovered)]
        elif is_whole:
            app.note(f"note: the fabric has no off-site target; to set one: {copies.EXAMPLE}")
    finally:
        data = {"protected": done, "failures": failures, "uncovered": uncovered}
        formats.print_result(app, format, data, *map(safe, lines or ["Nothing has a new snapshot."]))
    copies.refuse_incomplete(app, failures)

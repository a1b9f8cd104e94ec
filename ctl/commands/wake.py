"""Implements `wake`, which wakes sleeping apps and workloads."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.client._workload_status import is_sleeping
from cloudless.core.sleep import SLEEP
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.resources.app.resource import APP, current
from cloudless.ctl.resources.targets import targets
from cloudless.ctl.resources.workload import wait as waiting
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import FailedPrecondition


@command("wake")
def wake(
    app: App,
    *,
    what: Annotated[tuple[str, ...], typer.Argument(metavar="[TYPE/]NAME...", autocompletion=options.names_of("app"))],
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until the workloads are available.")] = True,
    timeout: options.Timeout = "5m",
    format: options.DataOutput = "table",
) -> None:
    """Wake a sleeping app or workload, as a request would. It sleeps again after its usual time without traffic.

    \b
    cloudlessctl wake wiki
    cloudlessctl wake workload/reports --no-wait
    """
    timeout_ms, lines, woken = duration_ms(timeout, "--timeout"), [], []
    formats.check(format)
    for kind, name in targets(what, default_type="app"):
        if (resource := resources.find(kind)) not in (APP, WORKLOAD):
            raise usage(f"{kind}/{name} does not sleep", "name an app or a workload")
        found = resource.get(app, name)
        members = current(found).members if resource is APP else ()
        workloads = [WORKLOAD.get(app, member.name) for member in members if member.kind == "Workload"]
        workloads = workloads if resource is APP else [found]
        asleep = [workload.metadata.name for workload in workloads if is_sleeping(workload)]
        if asleep:
            request = control_pb2.StartWorkloadsRequest(namespace=app.namespace, names=asleep, reason=SLEEP)
            rpc.StartWorkloads(app.client, request)
        elif workloads and all(workload.stopped_by for workload in workloads):
            remedy = "start it with `cloudlessctl compose start`, or in the console"
            raise FailedPrecondition(f"{resource.singular}/{name} is stopped, not asleep", remedy=remedy)
        lines.append(f"{resource.singular}/{name} {'woken' if asleep else 'is already awake'}")
        woken += asleep
    if wait and woken:
        waiting.available(app, [(app.namespace, name) for name in woken], timeout_ms=timeout_ms, done=lambda _: None)
    formats.print_result(app, format, {"woken": woken}, *lines)

"""Implements `compose pause` and `compose unpause`."""

import time
from collections.abc import Sequence
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.core.batch import FROZEN
from cloudless.ctl.app import App
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import Services, guests
from cloudless.ctl.commands.compose.project import Project
from cloudless.ctl.commands.compose.stopping import runs
from cloudless.errors import DeadlineExceeded
from cloudless.wording import listed

_TIMEOUT_MS: Final = 60_000
_POLL_S: Final = 0.1


@command("pause")
def pause(app: App, *, names: Services = ()) -> None:
    """Freeze the processes of services, until `compose unpause`.

    They keep their memory, and get no connections. A stop, a restart or an update ends the pause.

    \b
    cloudlessctl compose pause worker
    """
    _change(app, names, paused=True)


@command("unpause")
def unpause(app: App, *, names: Services = ()) -> None:
    """Let the processes of paused services go on.

    \b
    cloudlessctl compose unpause
    """
    _change(app, names, paused=False)


def _change(app: App, names: Sequence[str], *, paused: bool) -> None:
    """Pauses or unpauses the services that are not so yet, and waits until their nodes report it."""
    project, word = Project.of(app), "paused" if paused else "unpaused"
    project.use_file_names()
    services = [
        service
        for service in project.services(names)
        if any(
            replica.paused != paused and (runs(service, replica) or not paused) for replica in project.replicas(service)
        )
    ]
    if not services:
        app.note(f"note: none of these services is {'running' if paused else 'paused'}")
        return
    guests.note_others(app, project, services, f"is {word}")
    workloads = list(dict.fromkeys(service.key[1] for service in services))
    request = control_pb2.PauseWorkloadsRequest(namespace=app.namespace, names=workloads, resume=not paused)
    rpc.PauseWorkloads(app.client, request)
    deadline_ms = app.clock.monotonic_ms() + _TIMEOUT_MS
    while behind := [
        replica.id
        for service in services
        for replica in project.replicas(service)
        if runs(service, replica) and replica.paused == paused != (replica.status.reason == FROZEN)
    ]:
        if app.clock.monotonic_ms() > deadline_ms:
            what = f"{listed(behind)} will be {word} once the node has answered"
            raise DeadlineExceeded(what, remedy="see `cloudlessctl get nodes`")
        time.sleep(_POLL_S)
    app.print_lines(f"workload/{name} {word}" for name in workloads)

"""Defines the `port-forward` command and parses its port arguments."""

import threading
from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.port_forward.listener import Forwarder, Target, listen

_PORT_MAX = 65_535


@command("port-forward")
def port_forward(
    app: App,
    *,
    what: Annotated[str, typer.Argument(metavar="TYPE/NAME | REPLICA", autocompletion=options.names_of("replica"))],
    ports: Annotated[tuple[str, ...], typer.Argument(metavar="[LOCAL:]REMOTE...")],
    addresses: Annotated[
        str, typer.Option("--address", metavar="ADDRESS,...", help="Local address to listen on.")
    ] = "127.0.0.1",
) -> None:
    """Forward local TCP ports to a replica until you press Ctrl-C.

    REMOTE is a port number or a port name from the manifest. LOCAL defaults to the same number; 0 or an empty value
    (`:80`) selects a free port. For a workload or service, the first ready replica is used, and another one if it
    terminates. For a service, REMOTE is one of the service's ports. If a coordinator fails, its connections are closed
    and reported, and new connections use another coordinator.

    \b
    cloudlessctl port-forward workload/web 8080:80
    cloudlessctl port-forward service/db 5432
    """
    target = Target(app, what)
    pairs = [_pair(text) for text in ports]
    remotes = [target.port(remote) for _, remote in pairs]
    hosts = [host.strip() for host in addresses.split(",") if host.strip()]
    if not hosts:
        raise usage("--address contains no address")
    forwarder = Forwarder(app, target)
    app.flush_lines()
    try:
        for (local, remote), number in zip(pairs, remotes, strict=True):
            for host in hosts:
                wanted = number if local is None else local
                listener = listen(host, wanted)
                shown = f"[{host}]" if ":" in host else host
                forwarder.add(listener, number)
                named = f"{remote} ({number})" if remote != str(number) else str(number)
                app.print(f"Forwarding {shown}:{listener.getsockname()[1]} -> {target.name}, port {named}")
        forwarder.run(threading.Event())
    finally:
        forwarder.close()


def _pair(text: str) -> tuple[int | None, str]:
    """Returns (local, remote) ports. A local port of None means the remote port's number, and 0 any free port."""
    local, colon, remote = text.rpartition(":")
    if not remote or ":" in local:
        raise usage(f"{text!r} is not of the form [LOCAL:]REMOTE", "write 8080:80, :80 for a free port, or 80")
    if remote.isdigit() and not 0 < int(remote) <= _PORT_MAX:
        raise usage(f"{text!r}: the port must be between 1 and {_PORT_MAX}")
    if not colon:
        return None, remote
    if not local:
        return 0, remote
    if not local.isdigit() or int(local) > _PORT_MAX:
        raise usage(f"{text!r}: the local port must be a number up to {_PORT_MAX}")
    return int(local), remote

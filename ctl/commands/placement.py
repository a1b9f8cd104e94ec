"""Implements `explain placement`, which prints the scheduler's decision for a workload, node by node."""

from collections.abc import Iterator

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output import formats, table
from cloudless.ctl.resources import describe
from cloudless.ctl.resources.replica.placement import placement
from cloudless.resources import WORKLOAD


def explain_placement(app: App, words: tuple[str, ...], format: str) -> None:
    """Prints the placement decision for `WORKLOAD`, `WORKLOAD/REPLICA` or `workload/WORKLOAD`."""
    formats.check_choice(format, formats.DATA_FORMATS)
    name, replica = _named(words)
    answer = ask(app, app.namespace, name, replica)
    formats.print_result(app, format, formats.plain(answer), *lines(name, replica, answer))


def ask(app: App, namespace: str, name: str, replica: str = "") -> control_pb2.ExplainPlacementResponse:
    """Asks where another replica of the workload would be placed now, and why `replica` is on its node."""
    request = control_pb2.ExplainPlacementRequest(namespace=namespace, name=name, replica_id=replica)
    return rpc.ExplainPlacement(app.client, request)


def _named(words: tuple[str, ...]) -> tuple[str, str]:
    """Parses the argument into the workload's name and the replica's id, which may be empty."""
    if len(words) != 1:
        raise usage("name one workload", "for example: cloudlessctl explain placement web, or web/web-x7k2p")
    first, slash, second = words[0].partition("/")
    if slash and not (first and second):
        raise usage(f"{words[0]!r} is not of the form WORKLOAD/REPLICA")
    # A workload may be named like an alias: deploy/deploy-x7k2p is one of its replicas.
    if first in WORKLOAD.names and slash and ("/" in second or not second.startswith(f"{first}-")):
        name, _, replica = second.partition("/")
        return name, replica
    return first, second


def lines(name: str, replica: str, answer: control_pb2.ExplainPlacementResponse) -> Iterator[str]:
    """Yields the lines that show the placement decision, the changes that would help, and the weights."""
    if answer.HasField("recorded"):
        yield from describe.block(f"Recorded placement of replica {replica}", placement(answer.recorded))
        yield ""
    yield from describe.block(f"Placement of one more replica of {name}", placement(answer.decision))
    if answer.remedies:
        yield ""
        yield "It would fit if you"
        for remedy in answer.remedies:
            where = f" (on {table.safe(remedy.node_id)})" if remedy.node_id else ""
            path = f"   [{table.safe(remedy.path)}]" if remedy.path else ""
            yield f"  {table.safe(remedy.change)}{where}{path}"
    elif not answer.decision.node_id:
        yield ""
        yield "No single change that was tried would make it fit."
    weights = ", ".join(f"{key} {value:.2f}" for key, value in sorted(answer.weights.items()))
    yield ""
    yield describe.pair("Weights", weights)

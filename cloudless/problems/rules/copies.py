"""Finds devices that have the identity of a node, and get no session: clones and restored disks."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.wording import span

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2

# A refused agent tries again within 30 minutes, and its attempts are recorded every 10.
SHOWN_MS: Final = 45 * 60_000


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields an OlderDisk or DuplicateIdentity problem for each node of which a device is refused."""
    for view in facts.nodes or ():
        if not _is_refusing(view, facts.nodes or (), now_ms=facts.now_ms):
            continue
        name, refused = view.node.id, view.refused
        host = refused.address.removeprefix("ipv4:").removeprefix("ipv6:").rpartition(":")[0] or "an unknown address"
        device = f"the device at {host} (recorded {span(max(0, facts.now_ms - refused.at_ms))} ago)"
        renew = "make it a new node: `cloudlessctl machine add USER@HOST --name NEW --new-identity`"
        if refused.older and view.heartbeat_age_ms < 0:
            cause = f"is held back: {device} has its identity, and an older disk, as a clone or a restored image has"
            step = (
                f"if it is a clone, start the original and {renew}. Otherwise keep the newer copies of its volumes "
                f"with `cloudlessctl volume failover --node {name}`, or give them up, and then run "
                f"`cloudlessctl node accept {name}`"
            )
            yield Problem(Severity.CRITICAL, "node", name, "OlderDisk", cause, step)
        else:
            cause = f"two devices have its identity: {device} is refused, and may have a copy of its volumes"
            yield Problem(Severity.ERROR, "node", name, "DuplicateIdentity", cause, f"switch the clone off, or {renew}")


def _is_refusing(view: control_pb2.NodeView, views: Sequence[control_pb2.NodeView], *, now_ms: int) -> bool:
    """Returns whether a refused device is still there, and has not become another node since."""
    refused = view.refused
    if not refused.at_ms or now_ms >= refused.at_ms + SHOWN_MS:
        return False
    return not any(
        other.machine_id == refused.machine_id and other.node.enrolled_at_ms > refused.at_ms for other in views
    )

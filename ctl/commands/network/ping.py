"""Parses the target of `network ping`, and formats each reply and the summary."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output.formats import plain

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2, session_pb2

_KINDS: Final = ("node", "service", "replica", "name")
_WORDS: Final = {"direct": "directly at", "punched": "through NAT traversal at", "relayed": "through the relay at"}


def describe_path(path: session_pb2.NetworkPath) -> str:
    """Returns a word for the path's kind, followed by its relay or endpoint."""
    return f"{_WORDS.get(path.kind, 'at')} {path.relay or path.endpoint}"


def target_of(request: control_pb2.PingRequest, text: str, *, namespace: str) -> None:
    """Sets the target of a PingRequest from: `n2`, `node/n2`, `service/web`, `service/default/web`, `default/web`.
    Raises InvalidArgument for anything else."""
    from cloudless.ctl.resources.kinds import TYPES, WORKLOAD

    kinds = {word: known.singular for known in TYPES for word in known.names}
    for alias in WORKLOAD.aliases:  # a workload cannot be pinged, so deploy/web is in the namespace deploy
        del kinds[alias]
    parts = text.split("/")
    kind = kinds.get(parts[0], "name") if len(parts) > 1 else "node"
    *where, name = parts if kind == "name" or len(parts) == 1 else parts[1:]
    if kind not in _KINDS or not all(parts) or len(where) > (0 if kind == "node" else 1):
        raise usage(f"{text!r} is not a valid target", "name a node, NAMESPACE/NAME, service/NAME or replica/NAME")
    request.namespace = where[0] if where else "" if kind == "node" else namespace
    setattr(request, kind, name)


@dataclass
class PingSummary:
    """Collects the results of a ping. `trips_us` has the round-trip times of the answered probes."""

    source: str = ""
    target: str = ""
    sent: int = 0
    trips_us: list[int] = field(default_factory=list)
    pongs: list[dict[str, Any]] = field(default_factory=list)

    @property
    def lost_percent(self) -> int:
        return round(100 * (self.sent - len(self.trips_us)) / self.sent) if self.sent else 0

    def words(self) -> str:
        """Returns the summary line: pings sent, answered and lost, and the round-trip times."""
        counted = f"{self.sent} sent, {len(self.trips_us)} answered, {self.lost_percent} % lost"
        if not self.trips_us:
            return counted
        least, mean, most = (us / 1000 for us in self._min_mean_max())
        return f"{counted}; {least:.1f}/{mean:.1f}/{most:.1f} ms (min/avg/max)"

    def data(self) -> dict[str, Any]:
        """Returns the summary's counts, round-trip times and replies as a dictionary for JSON or YAML."""
        found: dict[str, Any] = {"source": self.source, "target": self.target, "sent": self.sent}
        found |= {"received": len(self.trips_us), "lostPercent": self.lost_percent}
        if self.trips_us:
            found["rttUs"] = dict(zip(("min", "mean", "max"), self._min_mean_max(), strict=True))
        return found | {"pongs": self.pongs}

    def _min_mean_max(self) -> tuple[int, int, int]:
        return min(self.trips_us), round(sum(self.trips_us) / len(self.trips_us)), max(self.trips_us)


def run_ping(app: App, request: control_pb2.PingRequest, *, quiet: bool) -> PingSummary:
    """Runs the ping, printing each reply unless `quiet`. Ctrl-C ends it early."""
    answers, cancel = rpc.Ping(app.client, request)
    summary = PingSummary()
    app.flush_lines()
    try:
        for answer in answers:
            summary.source, summary.target, pong = answer.source, answer.target, answer.pong
            summary.sent += 1
            summary.pongs.append(plain(pong))
            if not pong.lost:
                summary.trips_us.append(pong.rtt_us)
            if not quiet:
                app.print(f"{answer.target}: {_line(pong)}")
    except KeyboardInterrupt:
        cancel()
    return summary


def _line(pong: session_pb2.Pong) -> str:
    """Returns why the reply was lost, or else its round-trip time and its path."""
    if pong.lost:
        return str(pong.lost)
    return f"{pong.rtt_us / 1000:.1f} ms" + (f", {describe_path(pong.path)}" if pong.HasField("path") else "")

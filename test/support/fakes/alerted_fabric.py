"""The fabric model with notification channels, whose messages are kept in memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from cloudless.api.v1 import control_pb2, ingress_pb2, types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.config.coordinator import NotificationsConfig
from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.core.health import records
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.ingress.status import Statuses
from cloudless.coordinator.notifications.channels.state import PutNotificationChannel, key_name
from cloudless.coordinator.notifications.core import routing
from cloudless.coordinator.notifications.core.alert import RecordDelivery, alerts_of, silences_of
from cloudless.coordinator.notifications.core.channel import (
    Message,
    NotificationChannel,
    NotificationChannelSpec,
    channels_of,
)
from cloudless.coordinator.notifications.core.digest import message_of
from cloudless.coordinator.notifications.core.observation import Observation, observe
from cloudless.coordinator.notifications.core.tracker import Tracker
from cloudless.coordinator.workloads.core.views import workload_view
from cloudless.core.access.master_key import SealedKey
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.problems.find import find_problems
from cloudless.problems.model import Facts, Problem
from cloudless.resources.ingress.model import Ingress
from cloudless.testing.fakes.fabric_model import Fabric

MINUTE_MS = 60_000
DELAY_MS = NotificationsConfig().delay_ms
_LEASE_MS = 5 * MINUTE_MS


def new_channel(name: str, spec: NotificationChannelSpec | None = None) -> PutNotificationChannel:
    channel = NotificationChannel(Metadata(name, ""), spec or NotificationChannelSpec(), "webhook")
    return PutNotificationChannel(channel, SealedKey(key_name(name), "", b"sealed", 0))


def observation(state: State, now_ms: int, more: Sequence[Problem] = (), *, complete: bool = True) -> Observation:
    """The real problems of nodes, workloads and ingresses, and `more`."""
    statuses = Statuses(state, None, now_ms=now_ms)  # type: ignore[arg-type]  # no ingress here has users
    ingresses = (replace(each, status=statuses.of(each)) for each in state.table(Ingress).values())
    nodes = (replace(each, certificate_expires_at_ms=0) for _, each in sorted(state.nodes.items()))  # nothing renews
    facts = Facts(
        now_ms,
        nodes=[control_pb2.NodeView(node=to_proto(each, types_pb2.Node)) for each in nodes],
        workloads=[to_proto(workload_view(state, w), types_pb2.Workload) for _, w in sorted(state.workloads.items())],
        ingresses=[to_proto(each, ingress_pb2.Ingress) for each in ingresses],
    )
    return observe(state, facts, [*find_problems(facts), *more], complete=complete)


class AlertedFabric(Fabric):
    def __init__(self) -> None:
        super().__init__()
        self.problems: list[Problem] = []  # besides the real ones
        self.complete = True
        self.unreachable: set[str] = set()  # channels
        self.inbox: dict[str, list[Message]] = defaultdict(list)
        self.fail_over()

    def fail_over(self) -> None:
        self._tracker = Tracker(DELAY_MS)

    def report(self, node: str, state: NodeState | None = None) -> None:
        self.apply(records.with_health(ReportNode(node, state, "test"), self.state, now_ms=self.now_ms))

    def titles(self, channel: str = "ops") -> list[str]:
        return [message.title for message in self.inbox[channel]]

    def run(self, minutes: float, *, step_ms: int = MINUTE_MS // 2) -> None:
        for _ in range(round(minutes * MINUTE_MS / step_ms)):
            for node in list(self.state.nodes.values()):
                if node.state is NodeState.UNREACHABLE and self.now_ms - node.state_since_ms >= _LEASE_MS:
                    self.report(node.id, NodeState.LOST)
            for name in records.to_refresh(self.state.nodes.values(), now_ms=self.now_ms):
                self.report(name)
            self._step()
            self.advance(step_ms)

    def _step(self) -> None:
        state, now_ms = self.state, self.now_ms
        channels, silences = channels_of(state), silences_of(state, now_ms)
        seen = observation(state, now_ms, self.problems, complete=self.complete)
        alerts = self._tracker.step(alerts_of(state), seen, now_ms=now_ms, monotonic_ms=now_ms)
        alerts = routing.without_finished(alerts, channels, silences, now_ms=now_ms)
        for command in routing.updates(state, alerts, channels):
            self.apply(command)
        for channel in channels:
            if channel.name not in self.unreachable and (notices := routing.due(channel, alerts, silences)):
                self.inbox[channel.name].append(message_of(channel, notices, console_url="https://c", now_ms=now_ms))
                self.apply(RecordDelivery(channel.name, routing.marks_of(notices)))

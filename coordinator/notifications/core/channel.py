"""Defines notification channels and their messages. The stored classes have the fields of notification.proto."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.coordinator.core.state import State
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation

SEVERITIES: Final = ("critical", "error", "warning")
NO_PROBLEMS: Final = "none"
NAMESPACES_MAX: Final = 100
HEARTBEAT_INTERVAL_MS_MIN: Final = 10_000
HEARTBEAT_INTERVAL_MS_MAX: Final = 24 * 3_600_000


@quick_frozen
class NotificationChannelSpec:
    severity: str = ""
    namespaces: tuple[str, ...] = ()
    fabric: bool = False
    workflow_namespaces: tuple[str, ...] = ()
    heartbeat_interval_ms: int = 0


@quick_frozen
class NotificationChannel:
    """Describes a channel, which is fabric-wide and written only by admins. Its URL is a sealed key."""

    metadata: Metadata = Metadata()
    spec: NotificationChannelSpec = NotificationChannelSpec()
    service: str = ""
    address: str = ""
    heartbeat_failure: str = ""
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0

    @property
    def name(self) -> str:
        return self.metadata.name

    @property
    def takes_problems(self) -> bool:
        return self.spec.severity != NO_PROBLEMS and not self.spec.heartbeat_interval_ms

    def admits_workflows_of(self, namespace: str) -> bool:
        return not {namespace, "*"}.isdisjoint(self.spec.workflow_namespaces)


@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    """Holds a message as plain text. The sender escapes it for each service, and cuts `body` to the service's limit."""

    id: str  # the same for each attempt, so that a webhook's receiver can drop a duplicate
    type: str  # for webhooks: problem, resolved, workflow or test
    title: str
    body: str
    severity: str = ""  # one of SEVERITIES; empty for good news and information
    link: str = ""
    data: Mapping[str, Any] = field(default_factory=dict)  # JSON values; only webhooks get them


def channels_of(state: State) -> list[NotificationChannel]:
    return sorted(state.table(NotificationChannel).values(), key=lambda channel: channel.name)


def find_channel(state: State, name: str) -> NotificationChannel | None:
    return state.table(NotificationChannel).get(("", name))


def refusal_of_workflows(name: str, namespace: str) -> str:
    """Returns the message that no such channel takes a namespace's workflows. It hides whether the channel exists."""
    return (
        f"no channel {name} takes the workflows of namespace {namespace}; "
        f"an admin allows it with `cloudlessctl notify set {name} --workflows {namespace}`"
    )


def validate_channel(name: str, spec: NotificationChannelSpec) -> Iterator[Violation]:
    if not is_dns_label(name):
        # The name is not quoted: it may be a URL in the wrong place.
        yield Violation("name", "it is not a valid name", "use 1 to 63 lower-case letters, digits and hyphens")
    if spec.severity not in ("", NO_PROBLEMS, *SEVERITIES):
        remedy = f"use {', '.join(SEVERITIES)} or {NO_PROBLEMS}"
        yield Violation("spec.severity", f"{spec.severity[:20]!r} is not a severity", remedy)
    named = {"namespaces": spec.namespaces, "workflowNamespaces": [n for n in spec.workflow_namespaces if n != "*"]}
    for path, names in named.items():
        if len(names) > NAMESPACES_MAX:
            yield Violation(f"spec.{path}", f"there are {len(names)} namespaces", f"list at most {NAMESPACES_MAX}")
        elif bad := [namespace for namespace in names if not is_dns_label(namespace)]:
            yield Violation(f"spec.{path}", f"{bad[0][:63]!r} is not the name of a namespace", "")
    if interval_ms := spec.heartbeat_interval_ms:
        if not HEARTBEAT_INTERVAL_MS_MIN <= interval_ms <= HEARTBEAT_INTERVAL_MS_MAX:
            yield Violation("spec.heartbeatIntervalMs", "the interval is out of range", "use 10s to 24h")
        if spec != NotificationChannelSpec(heartbeat_interval_ms=interval_ms):
            yield Violation("spec", "a heartbeat gets no messages", "add another channel for problems and workflows")

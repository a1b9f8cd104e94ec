"""Limits a GPU count to the devices that the policies allow. Policies check a count of N as the devices 0 to N-1."""

from collections.abc import Callable, Sequence

from cloudless.coordinator.access.core.policy.patterns import Patterns
from cloudless.coordinator.core.state import State
from cloudless.core.model import CdiDevice
from cloudless.core.nodes.gpus import covers, kind_of, requests_of
from cloudless.core.nodes.host_access import policy_names
from cloudless.core.policy import Policy, PolicyEffect
from cloudless.core.spec import WorkloadSpec


def device_filter(state: State, namespace: str, spec: WorkloadSpec) -> Callable[[CdiDevice], bool]:
    """Returns a predicate that accepts a device that was checked, or that matches the same rules as a checked one. A
    placement does not know the workload's writer, so it cannot evaluate every policy again."""
    rules = [
        Patterns(rule.host_access.devices)
        for policy in state.table(Policy).values()
        if policy.metadata.namespace in ("", namespace)
        for rule in policy.spec.rules
        if rule.host_access is not None and rule.host_access.devices and rule.effect is not PolicyEffect.AUDIT
    ]

    def matches(names: Sequence[str]) -> tuple[str, list[bool]]:
        """Returns a device's kind, and which of the rules match any of its names."""
        return kind_of(names[0]), [any(map(rule.match, names)) for rule in rules]

    checked = {name: matches([name]) for request in requests_of(spec) for name in policy_names(request)}

    def accepts(device: CdiDevice) -> bool:
        """Returns whether the device is one of those that the policies have checked, or is covered by one."""
        own_names = [device.name, *(alias for alias in device.aliases if not alias.endswith("=all"))]
        return matches(own_names) in checked.values() or any(covers(name, device) for name in checked)

    return accepts

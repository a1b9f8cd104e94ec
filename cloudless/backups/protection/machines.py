"""Groups nodes and coordinators by the machine that they share."""

from dataclasses import dataclass, field

from cloudless.problems.model import Facts
from cloudless.wording import listed


@dataclass(slots=True)
class Machines:
    """Describes one machine, or several that are lost together."""

    nodes: set[str] = field(default_factory=set)
    coordinators: set[str] = field(default_factory=set)

    @property
    def name(self) -> str:
        return listed([*sorted(self.nodes), *(f"coordinator {member}" for member in sorted(self.coordinators))], 5)


def machines_of(facts: Facts) -> list[Machines]:
    """Groups the nodes and coordinators by machine. A node that is not connected counts as a machine of its own, unless
    its recovery copy names its machine."""
    known = {copy.node_id: copy.machine_id for status in facts.coordinators for copy in status.backup_copies}
    found: dict[str, Machines] = {}
    for view in facts.nodes or ():
        machine_id = view.machine_id or known.get(view.node.id) or f"node/{view.node.id}"
        found.setdefault(machine_id, Machines()).nodes.add(view.node.id)
    for status in facts.coordinators:
        found.setdefault(status.machine_id or status.coordinator_id, Machines()).coordinators.add(status.coordinator_id)
    return sorted(found.values(), key=lambda machine: machine.name)


def together(machines: list[Machines]) -> Machines:
    """Returns the union of the machines' nodes and coordinators."""
    return Machines(
        {node for machine in machines for node in machine.nodes},
        {coordinator for machine in machines for coordinator in machine.coordinators},
    )

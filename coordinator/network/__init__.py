"""Services, network policies, ingresses with their certificates, and the overlay's relay."""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(
    state=("certificates", "ingress", "policies", "services"),
    api=("ingress", "policies", "services"),
)

"""Who may do what: tokens, login, service accounts, secrets, policies, quotas and the audit log."""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(
    state=("api_tokens", "policies", "quotas", "secrets", "service_accounts"),
    api=("policies", "quotas", "secrets", "service_accounts"),
)

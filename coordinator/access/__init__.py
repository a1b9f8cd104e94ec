"""Implements access control: authentication, authorisation, admission, secrets and the audit log.

In the order in which a call meets them:

login             exchanges an OpenID Connect login for an API token
api_tokens        issues and verifies the bearer tokens of users and scripts
service_accounts  the ServiceAccount kind, and the tokens of its replicas; it also registers the two packages above
core.rbac         the permissions that role bindings grant, which `rpc` checks for each call
policies          the Policy kind; `core.policy` evaluates it before a write is proposed
host_grants       the HostGrant kind, which lifts the default policies for one app on named nodes
quotas            the Quota kind; `core.quotas` enforces it for writes and placements
audit             records calls, signs checkpoints and answers queries; `core.audit` declares its tables

`secrets` has the Secret kind: encryption under the master key, rotation of that key, and delivery to nodes.
"""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(
    state=("api_tokens", "host_grants", "policies", "quotas", "secrets", "service_accounts"),
    api=("host_grants", "policies", "quotas", "secrets", "service_accounts"),
    loops=lambda backend: [backend.audit_recorder, backend.audit_checkpoints],
)

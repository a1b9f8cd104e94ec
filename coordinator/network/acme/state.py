"""Stores the choice of an ACME CA, with the agreement to its terms. Pure."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.network.certificates import state as certificates
from cloudless.core.access.certificate import ACME, HostCertificate
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata

_KEY: Final = ("", "fabric")


@quick_frozen
class AcmeAgreement:
    directory_url: str = ""
    contact: str = ""
    ca_pem: str = ""  # the CA certificates that verify the directory; empty: public CAs
    agreed_at_ms: int = 0
    revision: int = 0


TABLE: Final[Table[AcmeAgreement]] = Table(
    kind="acme-agreement",
    record=AcmeAgreement,
    field="acme_agreements",
    since=13,
    metadata=lambda _: Metadata(_KEY[1], _KEY[0]),
)


@quick_frozen
class SetAcmeAgreement(Command):
    """Replaces the agreement, or withdraws it if the directory is empty."""

    directory_url: str = ""
    contact: str = ""
    ca_pem: str = ""


def agreement_of(state: State) -> AcmeAgreement:
    """Returns the stored agreement, or one with an empty directory if there is none."""
    return state.table(AcmeAgreement).get(_KEY, AcmeAgreement())


def set_acme_agreement(t: Transition, command: SetAcmeAgreement) -> ApplyResult:
    """Stores or withdraws the ACME agreement, and retries the hosts' certificates after a change."""
    before = agreement_of(t.state)
    after = replace(before, directory_url=command.directory_url, contact=command.contact, ca_pem=command.ca_pem)
    if after == before or not (before.directory_url or after.directory_url):
        return t.accepted("unchanged", revision=before.revision)
    if not after.directory_url:
        t.remove(TABLE, _KEY)
        t.emit("cluster.acme", "cluster", f"the agreement with {before.directory_url} is withdrawn")
        return t.accepted("deleted")
    if after.directory_url != before.directory_url:
        after = replace(after, agreed_at_ms=t.now_ms)
        t.emit("cluster.acme", "cluster", f"the terms of {after.directory_url} are accepted")
    t.put(TABLE, after)
    _retry_hosts(t)
    return t.accepted("updated")


def _retry_hosts(t: Transition) -> None:
    """Clears the obstacles of public names, so that no status shows one that the new agreement has removed."""
    for _, record in sorted(t.state.table(HostCertificate).items()):
        if record.issuer != ACME or not (record.problem or record.backoff):
            continue
        # A delay that the CA demanded still applies.
        backoff = record.backoff if record.backoff and record.backoff.retry_after_ms > t.now_ms else None
        t.put(certificates.TABLE, replace(record, problem="", remedy="", backoff=backoff))


COMMANDS: Final = (CommandType(SetAcmeAgreement, set_acme_agreement, since=19),)

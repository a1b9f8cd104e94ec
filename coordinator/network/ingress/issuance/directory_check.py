"""Checks that an ACME CA answers before it replaces a working one, so that a typing error ends no renewals."""

from cloudless.aio.clock import Clock
from cloudless.coordinator.network.acme.choice import AcmeChoice
from cloudless.coordinator.network.ingress.issuance.failure import AcmeFailure
from cloudless.errors import FailedPrecondition
from cloudless.identity.keys import key_pem, new_private_key


def check_directory(choice: AcmeChoice, clock: Clock) -> None:
    """Raises FailedPrecondition unless the CA answers. Blocks."""
    from cloudless.coordinator.network.ingress.issuance.acme_client import AcmeClient

    try:
        AcmeClient(choice.config, key_pem(new_private_key()), clock, ca_pem=choice.ca_pem).check_directory()
    except AcmeFailure as failure:
        raise FailedPrecondition(
            f"the fabric keeps its present CA, because the new choice does not work: {failure.message}",
            reason="BadAcme",
            remedy="check --acme-directory and --ca-file; after `domain https --off`, a choice is not checked",
        ) from None

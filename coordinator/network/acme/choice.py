"""Decides which ACME CA applies: the one in the coordinator's settings, or else the one that the fabric stores."""

import dataclasses
from pathlib import Path

from cloudless.config.acme import AcmeConfig
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.acme.state import agreement_of


@dataclasses.dataclass(frozen=True)
class AcmeChoice:
    config: AcmeConfig
    ca_pem: str = ""  # verifies the directory, in place of `config.ca_file`


def chosen(settings: AcmeConfig, state: State) -> AcmeChoice:
    """Returns the settings, completed by the stored agreement if they name no CA."""
    agreement = agreement_of(state)
    if settings.directory_url or not agreement.directory_url:
        return AcmeChoice(settings)
    contact = settings.contact or agreement.contact
    config = dataclasses.replace(settings, directory_url=agreement.directory_url, agree_to_terms=True, contact=contact)
    return AcmeChoice(config, agreement.ca_pem if settings.ca_file == Path() else "")

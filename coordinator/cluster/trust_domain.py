"""Reads the trust domain from the CA in the data directory when the settings do not specify one."""

from __future__ import annotations

import dataclasses
from typing import Final

from cloudless.aio.clock import Clock
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.cluster.join import AUTHORITY
from cloudless.identity.ca import CertificateAuthority

OF_NEW_FABRICS: Final = "cloudless.local"


def with_trust_domain(config: CoordinatorConfig, clock: Clock) -> CoordinatorConfig:
    """The settings with a trust domain; one that is given stays, and is checked by whoever opens the authority. To be
    called once a join or a restore has brought the authority of its fabric. Blocks. Raises Corrupt (CaMissing,
    CaDamaged, BadKey)."""
    if config.identity.trust_domain:
        return config
    directory = config.data_dir / AUTHORITY
    found = CertificateAuthority.load(directory, clock).trust_domain if any(directory.glob("*")) else OF_NEW_FABRICS
    return dataclasses.replace(config, identity=dataclasses.replace(config.identity, trust_domain=found))

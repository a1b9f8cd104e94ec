"""Reads the trust domain from the CA in the data directory when the settings do not specify one."""

import dataclasses
from typing import Final

from cloudless.aio.clock import Clock
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.cluster.join import AUTHORITY
from cloudless.identity.ca import CertificateAuthority

OF_NEW_FABRICS: Final = "cloudless.local"


def with_trust_domain(config: CoordinatorConfig, clock: Clock) -> CoordinatorConfig:
    """Returns the settings with a trust domain. A configured one is kept, and checked when the CA is opened. Call it
    after a join or a restore has installed the fabric's CA. Blocks. Raises Corrupt (CaMissing, CaDamaged, BadKey)."""
    if config.identity.trust_domain:
        return config
    directory = config.data_dir / AUTHORITY
    found = CertificateAuthority.load(directory, clock).trust_domain if any(directory.glob("*")) else OF_NEW_FABRICS
    return dataclasses.replace(config, identity=dataclasses.replace(config.identity, trust_domain=found))

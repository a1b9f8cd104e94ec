"""Defines the settings for finding a coordinator whose address has changed."""

import dataclasses

from cloudless.config import kinds
from cloudless.config.fields import setting
from cloudless.discovery.choice import METHODS


@dataclasses.dataclass(frozen=True)
class DiscoveryConfig:
    """How nodes and clients find a coordinator whose address has changed."""

    methods: tuple[str, ...] = setting(
        METHODS,
        "Methods in use: name (the coordinator's host name), localhost, mdns (on a LAN), peers (other nodes), calls "
        "(from the coordinator); empty: none.",
        kinds.DISCOVERY_METHODS,
    )

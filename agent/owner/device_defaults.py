"""Finds the default terms of this device. A node that joined earlier has none, so an upgrade changes no terms."""

from __future__ import annotations

from cloudless.agent.core.owner import DeviceDefaults
from cloudless.agent.device import System, capacity
from cloudless.agent.device.detect import class_of
from cloudless.agent.paths import JOINED_FILE
from cloudless.config import AgentConfig
from cloudless.core.model import DeviceClass

_MIB = 2**20
_MEMORY_DIVISOR = {DeviceClass.LAPTOP: 2, DeviceClass.PHONE: 4}  # Android itself keeps much of a phone's memory


def of_device(config: AgentConfig) -> DeviceDefaults | None:
    """None unless this is a phone or laptop that joined with release 0.3 or later."""
    if not (config.data_dir / JOINED_FILE).exists():
        return None
    system = System.here(config.power_supply_dir)
    divisor = _MEMORY_DIVISOR.get(class_of(config, system))
    return DeviceDefaults(capacity.memory_limit(system)[0] // divisor // _MIB * _MIB) if divisor else None

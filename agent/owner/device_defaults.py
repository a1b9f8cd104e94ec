"""Finds the default terms of this device. A node that joined earlier has none, so an upgrade changes no terms."""

from cloudless.agent.core.owner import DeviceDefaults
from cloudless.agent.device import System, capacity
from cloudless.agent.device.detect import class_of
from cloudless.agent.paths import JOINED_FILE
from cloudless.config import AgentConfig
from cloudless.core.model import DeviceClass

_MIB = 2**20
_MEMORY_DIVISOR = {DeviceClass.LAPTOP: 2, DeviceClass.PHONE: 4}  # Android itself keeps much of a phone's memory


def of_device(config: AgentConfig) -> DeviceDefaults | None:
    """Returns this device's default terms, or None if it has none.

    A phone or laptop has them if it joined with release 0.3 or later, and a desktop if it joined with 0.4 or later.
    """
    try:
        joined_with = (config.data_dir / JOINED_FILE).read_bytes()
    except OSError:
        return None
    system = System.here(config.power_supply_dir)
    device_class = class_of(config, system)
    stays_awake = bool(joined_with) and device_class in (DeviceClass.LAPTOP, DeviceClass.DESKTOP)
    if divisor := _MEMORY_DIVISOR.get(device_class):
        memory_bytes = capacity.memory_limit(system)[0] // divisor // _MIB * _MIB
        return DeviceDefaults(memory_bytes, stays_awake=stays_awake, keeps_floor=bool(joined_with))
    return DeviceDefaults(0, is_portable=False, stays_awake=True) if stays_awake else None

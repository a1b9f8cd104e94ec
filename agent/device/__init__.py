"""Detects the device's class, capacity and features, and samples its usage.

`detect` is slow (up to 0.4 s, for a kernel probe and a short disk measurement) and runs at agent start and on changes.
`UsageSampler.sample` is cheap and runs for every heartbeat. All files are read below `System.root`.

May import: `paths` and `runtime`.
"""

from cloudless.agent.device.conditions import Conditions
from cloudless.agent.device.detect import detect
from cloudless.agent.device.sampler import UsageSampler
from cloudless.agent.device.system import System

__all__ = ["Conditions", "System", "UsageSampler", "detect"]

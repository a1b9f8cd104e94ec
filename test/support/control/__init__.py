"""Real coordinators for blocking tests, such as the CLI's.

plane     `Control`: starts the coordinators, and seeds and reads their state
proxy     `FaultProxy`: records a client's calls, and injects transport faults
agent     `ScriptedAgent`: a node's session, without a runtime
channels  `Script`: the nodes' logs, programs, files and images
clock     `FrozenClock`
"""

from cloudless.testing.control.clock import NOW_MS
from cloudless.testing.control.plane import Control

__all__ = ["NOW_MS", "Control"]

"""An in-memory fake of the coordinator's public API, served over real gRPC on loopback, for client tests.

May import: everything.
"""

from cloudless.testing.fake_control.control import FakeControl
from cloudless.testing.fake_control.handlers import NOW_MS

__all__ = ["NOW_MS", "FakeControl"]

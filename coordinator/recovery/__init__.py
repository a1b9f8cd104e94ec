"""Keeps recovery copies of the fabric's state on other machines, so that it survives the loss of all coordinators.

keys      the public part of the recovery key, in the state and the API
copies    the leader's loop, which encrypts a backup and the log since then, and ships them to nodes and the bucket
"""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(state=("keys",), api=("keys",), loops=lambda backend: [])

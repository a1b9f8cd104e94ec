"""Every subsystem needs this module. The RPCs of runs are in `runapi`, above this package."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.rpc.method import Servicer

SERVICERS: Final[tuple[Servicer, ...]] = ()

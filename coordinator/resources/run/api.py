"""Registers the RPCs of workflow runs."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.rpc.method import Servicer

SERVICERS: Final[tuple[Servicer, ...]] = ()

"""Certificates have no RPCs of their own: the status of an ingress shows them."""

from __future__ import annotations

from typing import Final

SERVICERS: Final = ()

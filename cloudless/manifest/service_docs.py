"""Compatibility alias of `cloudless.resources.service.docs`."""

from cloudless.resources.service.docs import SERVICE_DOCS

__all__ = ["SERVICE_DOCS"]

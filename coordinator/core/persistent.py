"""Provides `Map`, the persistent map that holds the replicated state: an update returns a new map and shares the rest.

It is `immutables.Map` up to Python 3.13. That library has no wheels for later versions, where `rpds_map` provides the
same interface. Iteration order is arbitrary in both, so neither apply nor a snapshot may depend on it. A key must
not be a class: rpds compares keys with `key.__eq__(other)`, and panics.
"""

import sys

if sys.version_info >= (3, 14):
    from cloudless.coordinator.core.rpds_map import Map
else:
    from immutables import Map

__all__ = ["Map"]

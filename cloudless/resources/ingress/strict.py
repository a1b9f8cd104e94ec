"""Closes a route on every agent that does not know all of its fields.

Protobuf ignores unknown fields, and one may be a protection. Every agent closes and reports a route whose protocol it
does not know, so a route with newer fields gets a prefix before its protocol. An agent that knows the prefix looks for
unknown fields itself. This also holds for a saved table after a downgrade.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cloudless.api.v1.ingress_table_pb2 import IngressRoute

_PREFIX: Final = "strict+"
_LAST_COMMON_FIELD: Final = 17  # every agent knows the fields up to this number


def mark(routes: Sequence[IngressRoute]) -> None:
    """Prefixes, in place, the protocol of each route that has newer fields or whose host uses priorities."""
    # An agent that ignores priorities would give a protected route's requests to a longer path.
    reordered = {route.host for route in routes if route.priority}
    for route in routes:
        if route.host in reordered or any(field.number > _LAST_COMMON_FIELD for field, _ in route.ListFields()):
            route.protocol = _PREFIX + route.protocol


def understood(route: IngressRoute) -> IngressRoute:
    """Returns a copy of the route without the mark. Raises ValueError if it has an unknown field, at any depth."""
    known = IngressRoute()
    known.CopyFrom(route)
    known.DiscardUnknownFields()
    if known.ByteSize() != route.ByteSize():
        raise ValueError("this agent does not know one of its options: upgrade the agent")
    known.protocol = known.protocol.removeprefix(_PREFIX)
    return known

"""Restores the contents of config maps to a signed set's assignments. The contents arrive separately from the set."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.core.model import Assignment, ConfigMapData
from cloudless.core.replacing import replace
from cloudless.errors import Unauthenticated


class ReceivedConfigMaps:
    """The contents that one stream has delivered: its last set's contents, and the parts received since."""

    def __init__(self) -> None:
        self._contents: dict[bytes, bytearray] = {}

    def add(self, part: pb.ConfigMapContent) -> None:
        self._contents.setdefault(part.sha256, bytearray()).extend(part.data)

    def complete(self, message: pb.SignedAssignments) -> None:
        """Fills in the set's contents, so that it can be verified and journaled on its own."""
        self._contents = {each.sha256: self._contents.get(each.sha256, bytearray()) for each in message.config_maps}
        for each in message.config_maps:
            each.data = bytes(self._contents[each.sha256])


def with_contents(
    assignments: tuple[Assignment, ...], digests: Iterable[pb.ConfigMapDigest], contents: Iterable[pb.ConfigMapContent]
) -> tuple[Assignment, ...]:
    """`digests` are signed and `contents` are not. Raises Unauthenticated (AssignmentsAltered), DecodeError."""
    by_digest = {hashlib.sha256(each.data).digest(): each.data for each in contents}
    found = {}
    for each in digests:
        if each.sha256 not in by_digest:
            what = f"config map {each.namespace}/{each.name} does not match the signature of the assignments"
            raise Unauthenticated(what, reason="AssignmentsAltered")
        message = pb.ConfigMapData.FromString(by_digest[each.sha256])
        found[each.namespace, each.name] = from_proto(message, ConfigMapData)
    return tuple(
        replace(each, config_maps=tuple(found.get((each.namespace, data.name), data) for data in each.config_maps))
        if each.config_maps
        else each
        for each in assignments
    )

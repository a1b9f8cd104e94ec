"""Restores the contents of config maps to a signed set's assignments. The contents arrive separately from the set."""

import hashlib
from collections.abc import Iterable

from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.core.model import Assignment, ConfigMapData
from cloudless.core.replacing import replace
from cloudless.errors import Unauthenticated


class ReceivedConfigMaps:
    """Holds the contents that one stream has delivered: those of its last set, and the parts received since."""

    def __init__(self) -> None:
        self._contents: dict[bytes, bytearray] = {}

    def add(self, part: pb.ConfigMapContent) -> None:
        self._contents.setdefault(part.sha256, bytearray()).extend(part.data)

    def complete(self, message: pb.SignedAssignments) -> None:
        """Fills in the set's contents, so that it can be verified and journaled on its own."""
        self._contents = {entry.sha256: self._contents.get(entry.sha256, bytearray()) for entry in message.config_maps}
        for entry in message.config_maps:
            entry.data = bytes(self._contents[entry.sha256])


def with_contents(
    assignments: tuple[Assignment, ...], digests: Iterable[pb.ConfigMapDigest], contents: Iterable[pb.ConfigMapContent]
) -> tuple[Assignment, ...]:
    """Returns the assignments with their config maps' data, after checking the unsigned `contents` against the signed
    `digests`. Raises Unauthenticated (AssignmentsAltered) or DecodeError."""
    by_digest = {hashlib.sha256(content.data).digest(): content.data for content in contents}
    found = {}
    for digest in digests:
        if digest.sha256 not in by_digest:
            what = f"config map {digest.namespace}/{digest.name} does not match the signature of the assignments"
            raise Unauthenticated(what, reason="AssignmentsAltered")
        message = pb.ConfigMapData.FromString(by_digest[digest.sha256])
        found[digest.namespace, digest.name] = from_proto(message, ConfigMapData)
    return tuple(
        replace(
            assignment,
            config_maps=tuple(found.get((assignment.namespace, data.name), data) for data in assignment.config_maps),
        )
        if assignment.config_maps
        else assignment
        for assignment in assignments
    )

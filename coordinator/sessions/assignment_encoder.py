"""Encodes the successive assignment sets of one session, both whole and as a patch to the previous set.

A list of messages is encoded as the concatenation of its items. An unchanged assignment therefore keeps its bytes, and
is neither encoded nor sent again. The signature covers the whole set in either case.
"""

from collections.abc import Iterable

from cloudless.api.v1 import session_pb2
from cloudless.api.v1.convert import fill
from cloudless.coordinator.sessions.config_map_transfer import without_contents
from cloudless.core.model import Assignment


class AssignmentEncoder:
    def __init__(self) -> None:
        self._last = b""
        self._spans: dict[str, tuple[Assignment, int, int]] = {}  # (assignment, start, end) in `_last`, by replica id

    def encode(
        self, assignments: Iterable[Assignment], rest: session_pb2.AssignmentList
    ) -> tuple[bytes, list[session_pb2.AssignmentsPiece]]:
        """Encodes `assignments` and the other fields of `rest` as an AssignmentList. Returns the bytes and the patch.
        The patch is empty if nothing from the previous set is reused."""
        data, spans, patch = bytearray(), {}, _Patch()
        for assignment in assignments:
            start, known = len(data), self._spans.get(assignment.replica_id)
            if known is not None and known[0] == assignment and known[1] >= patch.end:
                data += self._last[known[1] : known[2]]
                patch.keep(known[1], known[2])
            else:
                listed = session_pb2.AssignmentList()
                fill(without_contents(assignment), listed.assignments.add())
                data += listed.SerializeToString(deterministic=True)
                patch.insert(bytes(data[start:]))
            spans[assignment.replica_id] = assignment, start, len(data)
        tail = rest.SerializeToString(deterministic=True)
        patch.insert(tail)
        self._last, self._spans = bytes(data) + tail, spans
        return self._last, patch.pieces() if patch.end else []


class _Patch:
    def __init__(self) -> None:
        self.end = 0  # the end of the last kept span in the previous set
        self._pieces: list[tuple[int, int, bytearray]] = [(0, 0, bytearray())]

    def keep(self, start: int, end: int) -> None:
        """Records that the bytes from `start` to `end` of the previous set are reused."""
        skip, keep, inserted = self._pieces[-1]
        if start == self.end and not inserted:
            self._pieces[-1] = skip, keep + end - start, inserted
        else:
            self._pieces.append((start - self.end, end - start, bytearray()))
        self.end = end

    def insert(self, data: bytes) -> None:
        self._pieces[-1][2].extend(data)

    def pieces(self) -> list[session_pb2.AssignmentsPiece]:
        """Returns the patch's pieces as messages, without those that neither keep nor insert bytes."""
        return [
            session_pb2.AssignmentsPiece(skip=skip, keep=keep, insert=bytes(inserted))
            for skip, keep, inserted in self._pieces
            if keep or inserted
        ]

"""Rebuilds a signed set of assignments from the previous set of its stream and a patch."""

from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import Unavailable


class ReceivedSets:
    """Holds the last set that one stream has delivered."""

    def __init__(self) -> None:
        self._last = b""

    def complete(self, message: pb.SignedAssignments) -> None:
        """Replaces the patch, if there is one, with the whole set, which is then verified and journaled as usual.
        Raises Unavailable (BadAssignmentPatch); the next session begins with a whole set."""
        if message.patch:
            last, end = self._last, 0
            parts: list[bytes] = []
            for piece in message.patch:
                start, end = end + piece.skip, end + piece.skip + piece.keep
                if end > len(last):
                    raise Unavailable(
                        f"a patch needs {end} bytes of the previous assignments, which have {len(last)}",
                        reason="BadAssignmentPatch",
                    )
                parts += last[start:end], piece.insert
            message.assignments = b"".join(parts)
            del message.patch[:]
        self._last = message.assignments

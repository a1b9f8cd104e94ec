"""Defines the unit in which replica output leaves the node: consecutive lines of one container."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

# Added to the size of each line in every limit. A receiver's work depends on the number of lines too.
LINE_COST_BYTES: Final = 32
LINE_BYTES_MAX: Final = 64 * 1024  # a longer line is split


@dataclass(frozen=True, slots=True)
class LogSource:
    namespace: str
    workload: str
    replica_id: str
    container: str
    replica_name: str = ""  # WORKLOAD-ORDINAL; empty if the replica has no ordinal


class LogLine(NamedTuple):
    time_ns: int
    position: int  # `LogReader.position` after this line
    text: bytes  # without the newline


@dataclass(frozen=True, slots=True)
class LogChunk:
    """Holds one or more lines in `data`, each with its newline and with the replica's secrets masked. It may be invalid
    UTF-8.

    Line `i` has the time `time_ns + i`, which is accurate to about 0.1 s. A line keeps its time when it is delivered
    again, and no other line of the container has it. Source and time therefore identify a duplicate.
    """

    source: LogSource
    attempt: int  # 0 for the container's first run
    time_ns: int
    data: bytes
    position: int  # `LogReader.position` after the last line
    skipped_bytes: int = 0  # not 0: `data` is the agent's notice that this much output is missing here

    @property
    def cost_bytes(self) -> int:
        return cost_of(self.data)

    def lines(self) -> Iterator[LogLine]:
        """Yields each complete line with its end position, and times that are one nanosecond apart."""
        position = self.position - len(self.data)  # a line that masking has changed is a chunk of its own
        for time_ns, text in enumerate(self.data.split(b"\n")[:-1], self.time_ns):
            position += len(text) + 1
            yield LogLine(time_ns, position, text)


def cost_of(data: bytes) -> int:
    """Returns the data's length plus a fixed overhead for each line."""
    return len(data) + LINE_COST_BYTES * data.count(b"\n")

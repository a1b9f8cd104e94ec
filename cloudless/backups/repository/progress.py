"""Defines a worker's progress report on its task."""

from dataclasses import dataclass


@dataclass(slots=True)
class Progress:
    step: str = "starting"
    done_bytes: int = 0  # bytes done in the current step
    total_bytes: int = 0
    transferred_bytes: int = 0  # uploaded by a capture, or downloaded by a restore
    size_bytes: int = 0  # the size of the snapshot's files, without holes; for a prune, the bytes freed
    files: int = 0
    pause_ms: int = 0  # the longest pause of writes
    root: str = ""  # the digest of a finished capture
    reason: str = ""  # why the task failed; empty if it has not failed
    message: str = ""
    epoch: int = 0  # the epoch under which the volume was read
    damaged_files: int = 0  # that a restore could not read in full
    damaged_paths: tuple[str, ...] = ()  # the first of them
    repaired: int = 0  # chunks that a check has written again
    damaged_snapshots: tuple[int, ...] = ()  # the ids of older snapshots that it could not mend
    restored_percent: int = 0  # of the snapshot's data that a check restored into scratch space
    unchanged: bool = False  # a capture has found every file as its parent has it

    def begin(self, step: str, total_bytes: int = 0) -> None:
        self.step, self.done_bytes, self.total_bytes = step, 0, total_bytes

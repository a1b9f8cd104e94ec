"""Defines the options of a batch, and the results and progress that its caller gets."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

if TYPE_CHECKING:  # every client imports this module, and few run a batch
    from cloudless.batch.items.inputs import Input

Existing: TypeAlias = Literal["refuse", "keep", "overwrite"]
COLLECTING: Final = "collecting earlier results"  # the activity of a repeated command, before its items run


@dataclass(frozen=True, kw_only=True)
class MapOptions:
    """Holds the flags of `cloudlessctl map`. `existing` concerns results of another command, script or input."""

    image: str = ""
    include: Sequence[str | Path] = ()
    exclude: Sequence[str | Path] = ()  # items do not see these paths
    requirements: Path | Literal[False] | None = None  # None: those of the script; False: none
    python: str = ""  # the version in `image`, such as 3.12
    env: Mapping[str, str] = field(default_factory=dict)
    secrets: Sequence[str] = ()
    pull_secrets: Sequence[str] = ()
    node_selector: Mapping[str, str] = field(default_factory=dict)
    cpu_millis: int = 0
    memory_bytes: int = 0
    jobs: int = 0
    retries: int | None = None  # None: 2, or 0 with `at_most_once`
    timeout_ms: int = 0
    at_most_once: bool = False
    allow_unsandboxed: bool = False
    existing: Existing = "refuse"
    detach: bool = False
    merge: bool = False  # the files that items write land where the command wrote them
    programs: Sequence[str] = ()  # packages of conda-forge
    gpus: int = 0
    shm_size_bytes: int = 0
    scratch_bytes: int = 0  # that one item may write; 0: what its node can spare
    halt: str = ""  # as in GNU parallel, such as now,fail=3
    form: str = ""  # as in `BatchCommand`, like `columns`
    columns: Sequence[str] = ()
    direct: bool = True  # nodes that reach this machine exchange files with it, on a port that it opens


@dataclass(frozen=True, slots=True)
class MapResult:
    """Describes an ended item. `error` is empty on success. `stdout` is set only without a results directory."""

    input: str
    node: str = ""
    seconds: float = 0.0
    directory: Path | None = None
    stdout: bytes = b""
    error: str = ""
    code: str = ""
    last_lines: tuple[str, ...] = ()
    number: int = 0  # the position of its input, from 1


@dataclass(frozen=True, slots=True)
class RunningItem:
    """Describes an item that a node works on, and for how long it has had it."""

    input: str
    node: str
    seconds: float


@dataclass(slots=True)
class Traffic:
    """Counts the bytes of files that a client has exchanged with nodes directly, and through the coordinators."""

    sent_directly: int = 0
    received_directly: int = 0
    sent_relayed: int = 0
    received_relayed: int = 0


@dataclass(slots=True)
class MapSummary:
    """Sums up a batch. `earlier` items had a result before this call, and are not among `succeeded`. `pending` is 0
    unless detached."""

    batch: str
    total: int
    earlier: int = 0
    succeeded: int = 0
    failed: list[MapResult] = field(default_factory=list)
    by_node: dict[str, int] = field(default_factory=dict)
    is_submitted: bool = False  # the fabric has some of its items
    hint: str = ""  # the next step, if items have failed
    slowest: list[RunningItem] = field(default_factory=list)  # the items that have run for longest, the oldest first
    halted: str = ""  # why --halt has ended the batch before all items had run
    traffic: Traffic = field(default_factory=Traffic)
    needs_client: bool = False  # items that the fabric has may need files that only this machine has

    @property
    def pending(self) -> int:
        return self.total - self.earlier - self.succeeded - len(self.failed)

    @property
    def outlook(self) -> str:
        """Returns a sentence that says what the batch does once its client has left."""
        extent = "only as far as nodes have its files" if self.needs_client else "in the fabric"
        return f"{self.batch} goes on {extent}"


class Observer:
    """Receives a batch's progress. Its methods are called in the thread that runs the batch."""

    def note(self, text: str) -> None:
        """Receives a message for the user."""

    def confirm(self, question: str) -> bool | None:
        """Asks the user a question, and returns the answer, or None if nobody can be asked."""
        return None

    def activity(self, summary: MapSummary | None, text: str) -> None:
        """Receives what the client does or waits for now; `text` is empty while items run."""

    def planned(self, items: Sequence[Input], numbers: Sequence[int]) -> None:
        """Receives all items, and the numbers of those that will end, in any order. The others have a result."""

    def result(self, result: MapResult) -> None:
        """Receives the result of an item that has ended."""

"""What the model test needs of a fabric, beyond its public entry points."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from cloudless.console.local import LocalHost
from cloudless.testing.network.git_servers import Repository

if TYPE_CHECKING:
    from cloudless.testing.changes.sites import Sites

DB: Final = "db"
WEB: Final = "web"
ROWS: Final = "/rows"  # the database's volume; each row counts as a file in it

Facts = dict[str, str | None]  # the text of each file; None: the application deleted it


class Reach(enum.IntEnum):
    """Who can connect to the web server's port."""

    NOBODY = 0
    NODE = 1
    EVERYBODY = 2


class Container(NamedTuple):
    """One that serves, as it describes itself. `role` and `release` are variables; `version` is its image's."""

    replica: str
    workload: str
    role: str
    release: str
    version: int


class Stage(Protocol):
    context_file: Path
    namespace: str
    nodes: tuple[str, ...]
    registry: str  # the prefix of image names
    port: int
    console_host: type[LocalHost]
    patience_s: int  # for a start, a move or an update
    is_simulated: bool  # its off-site buckets then never answer
    sites: Sites | None  # None: it has no ingress

    def now_s(self) -> float: ...

    def pause(self, seconds: float) -> None: ...

    def publish(self, role: str, tag: str, version: int, *, breaks: bool = False) -> None:
        """Pushes an image. One that `breaks` deletes all rows and exits, like a failed migration."""

    def publish_one_shot(self) -> str:
        """Pushes an image that exits with status 0, and returns its name."""

    def one_shot_runs(self) -> int:
        """How often it has started. Only a simulated stage knows."""

    def containers(self) -> list[Container]: ...

    def read(self, container: Container) -> Facts:
        """The small files in its volumes, by path."""

    def write(self, container: Container, files: Mapping[str, str | None]) -> None: ...

    def writing(self, container: Container) -> AbstractContextManager[Facts]:
        """Has the database write rows for as long as that container serves. Gives them by path, once it has ended."""

    def snapshots_failing(self) -> AbstractContextManager[None]: ...

    def reach(self) -> Reach: ...

    def serve_git(self, repository: Repository) -> AbstractContextManager[str]:
        """Gives its URL."""

    def registry_down(self) -> AbstractContextManager[None]: ...

    def node_away(self, node: str) -> AbstractContextManager[None]: ...

    def leader_killed(self, *, after_s: float) -> AbstractContextManager[None]: ...

    def check(self) -> None:
        """Raises AssertionError if the fabric itself has failed."""

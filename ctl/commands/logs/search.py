"""Prints the lines of `ReadLogs`, which merges and filters the logs on the nodes and in the log archive."""

import json
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import KW_ONLY, dataclass
from datetime import UTC, datetime
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import replica_log_pb2 as pb
from cloudless.client._calls.resuming import RECONNECT_ATTEMPTS_MAX, log_may_return, reconnect_delay_ms
from cloudless.ctl.app import App
from cloudless.ctl.terminal import terminal
from cloudless.errors import CloudlessError, Unavailable

TAIL_LINES_MAX: Final = 10_000
_OVERLAP_MS: Final = 10_000  # to reread after a reconnect, because the clocks of nodes differ
_SAME_WITHIN_MS: Final = 2_000


def has_archive(app: App) -> bool:
    """Returns whether the log archive has a bucket, even if it is disabled; False on any API error."""
    try:
        return bool(rpc.GetLogArchive(app.client, pb.GetLogArchiveRequest()).archive.bucket)
    except CloudlessError:  # the next call reports the cause
        return False


@dataclass(eq=False)
class Search:
    """Prints the result of one `ReadLogs` request. With `prefix` None, prefixes begin once several logs have lines."""

    app: App
    request: Any
    _: KW_ONLY
    prefix: bool | None
    timestamps: bool
    as_json: bool
    with_container: bool

    def __post_init__(self) -> None:
        self.printed: dict[tuple[str, str], tuple[int, int]] = {}  # the last time and position of each log
        self.unreachable = False  # whether the log of a replica could not be read from its node

    def run(self) -> int:
        """Prints the lines and the gaps, and returns the exit status."""
        status = 0
        for lines, gaps in self._responses():
            self._print(lines)
            for gap in gaps:
                where = f"logs of {gap.replica_id} on node {gap.node_id}: " if gap.replica_id else ""
                self.app.note(terminal.sanitize(f"{'error' if gap.incomplete else 'warning'}: {where}{gap.message}"))
                self.unreachable = self.unreachable or bool(gap.replica_id)
                status = Unavailable.exit_code if gap.incomplete else status
        if status:
            self.app.note("hint: the output is incomplete")
        return status

    def _responses(self) -> Iterator[tuple[Sequence[Any], Sequence[Any]]]:
        """Yields each response's new lines and gaps. With --follow, a broken stream resumes, at any coordinator."""
        request, began_ms, failures, heard = self.request, self.app.clock.now_ms(), 0, False
        while True:
            before, caught_up = dict(self.printed), False
            messages, cancel = rpc.ReadLogs(self.app.client, request)
            try:
                for message in messages:
                    failures, heard, caught_up = 0, True, caught_up or message.caught_up
                    yield [line for line in message.lines if _is_new(line, before)], message.gaps
                return
            except CloudlessError as error:
                failures += 1
                if not (request.follow and heard and log_may_return(error)) or failures > RECONNECT_ATTEMPTS_MAX:
                    raise
            finally:
                cancel()
            time.sleep(reconnect_delay_ms(failures) / 1000)
            if caught_up:
                newest_ms = min(max(self.printed.values(), default=(began_ms,))[0], self.app.clock.now_ms())
                overlap_ms = _OVERLAP_MS if self.printed else 0
                request.since_time_ms = max(request.since_time_ms, newest_ms - overlap_ms)
                request.ClearField("tail_lines")

    def _print(self, lines: Sequence[pb.ReplicaLogLine]) -> None:
        """Prints the lines as text or JSON, and records the last position of each container."""
        self.printed.update(((item.replica_id, item.container), (item.time_ms, item.position)) for item in lines)
        if self.prefix is None and len(self.printed) > 1:
            self.prefix = True
        data = "".join(map(_json if self.as_json else self._text, lines)).encode()
        sys.stdout.buffer.write(terminal.sanitize_lines(data) if sys.stdout.isatty() else data)
        sys.stdout.buffer.flush()

    def _text(self, line: pb.ReplicaLogLine) -> str:
        """Returns the line's text with a newline, and with a replica prefix and timestamp if wanted."""
        container = f" {line.container}" if self.with_container else ""
        label = f"[{line.replica_id}{container}] " if self.prefix else ""
        return label + text_of(line, timestamps=self.timestamps)


def text_of(line: pb.ReplicaLogLine, *, timestamps: bool) -> str:
    """Returns the line's text with a newline, and with its timestamp before it if wanted."""
    return f"{f'{_stamp(line.time_ms)} ' if timestamps else ''}{line.text}\n"


def _is_new(line: pb.ReplicaLogLine, printed: dict[tuple[str, str], tuple[int, int]]) -> bool:
    """Returns whether the line comes after the last one printed from its log."""
    time_ms, position = printed.get((line.replica_id, line.container), (0, -1))
    return bool(
        line.time_ms > time_ms + _SAME_WITHIN_MS
        or (line.position > position and line.time_ms > time_ms - _SAME_WITHIN_MS)
    )


def _json(line: pb.ReplicaLogLine) -> str:
    source = {"workload": line.workload, "replica": line.replica_id, "container": line.container, "node": line.node_id}
    return json.dumps({"time": _stamp(line.time_ms), **source, "text": line.text}) + "\n"


def _stamp(time_ms: int) -> str:
    return f"{datetime.fromtimestamp(time_ms // 1000, UTC):%Y-%m-%dT%H:%M:%S}.{time_ms % 1000:03}Z"

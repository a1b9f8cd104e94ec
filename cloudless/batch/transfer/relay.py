"""Sends supplied files to the coordinators, for nodes that do not reach this machine and for a detached batch."""

from __future__ import annotations

import threading
import time
import zlib
from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import artifact_pb2
from cloudless.batch.core import artifacts
from cloudless.batch.core.artifacts import Span
from cloudless.batch.files.contents import Catalogue
from cloudless.batch.files.trees import shrinks
from cloudless.batch.remote import Remote
from cloudless.errors import CloudlessError, InvalidArgument, NotFound, ResourceExhausted

PARTS_AHEAD: Final = 8  # of one that a node wants, so that it seldom waits and little is sent in vain
_PARTS_AT_ONCE: Final = 3
_RESEND_S: Final = 10.0  # a part that is still wanted after this long was lost
_READ_S: Final = 2.0  # in which a waiting node reads what was sent


class Relay:
    """Uploads files to the coordinators. `failure` is why wanted parts cannot be sent, if so. Call `close` when
    done."""

    def __init__(self, remote: Remote, catalogue: Catalogue) -> None:
        self._remote, self._catalogue = remote, catalogue
        self._pool, self._lock = ThreadPoolExecutor(_PARTS_AT_ONCE, "relay"), threading.Lock()
        self._sent_s: dict[tuple[str, int], float] = {}  # infinite while it is being sent
        self._answered: set[str] = set()
        self.failure: CloudlessError | None = None

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)

    def want(self, span: Span, first: int) -> None:
        """Sends the part and the next ones in the background."""
        with self._lock:
            for part in range(first, min(first + PARTS_AHEAD, -(-span.size // artifacts.PART_BYTES))):
                sent_s = self._sent_s.get((span.name, part))
                if sent_s is None or (part == first and time.monotonic() > sent_s + _RESEND_S):
                    self._sent_s[span.name, part] = float("inf")
                    self._pool.submit(self._send_wanted, span, part)

    def answer(self, name: str, answer: Callable[[], bytes | None]) -> None:
        """Stores the answer to a node's question in the background, if there is one yet."""

        def send() -> None:
            data = None
            try:
                if (data := answer()) is not None:
                    self._remote.put(name, 0, data)
            except CloudlessError as error:
                self.failure, data = None if isinstance(error, NotFound) else error, None
            if data is None:
                self._answered.discard(name)

        if name not in self._answered:
            self._answered.add(name)
            self._pool.submit(send)

    def store(self, spans: Iterable[Span], *, told: Callable[[int], None], may_exist: bool = False) -> None:
        """Uploads the spans, and waits until the coordinators have them. `told` gets the bytes so far. Raises
        ResourceExhausted, and once it has sent the others, InvalidArgument for a file that has changed."""
        sending, size_bytes, changed = deque[Future[None]](), 0, list[str]()

        def store(span: Span, part: int) -> None:
            """Uploads a part unless it exists, and records its digest as changed if it cannot be sent."""
            if not (may_exist and self._exists(span, part)) and not self._send(span, part):
                changed.append(span.digest)

        for span in spans:
            content = self._catalogue.find(span.digest)  # its size counts, because the file may have grown since
            for part, _, length in span._replace(size=content.size if content else 1).ranges():
                if len(sending) > _PARTS_AT_ONCE:
                    sending.popleft().result()
                sending.append(self._pool.submit(store, span, part))
                told(size_bytes := size_bytes + length)
        for future in sending:
            future.result()
        if changed:
            what = f"{self._catalogue.changed(changed) or 'a file'} changed during the batch"
            raise InvalidArgument(what, reason="BadInput", remedy="try again")

    def _exists(self, span: Span, part: int) -> bool:
        """Returns whether the coordinators have a non-empty copy of this part of the span's artifact."""
        remote = self._remote
        request = artifact_pb2.GetArtifactRequest(
            namespace=remote.namespace, workflow=remote.workflow, name=span.name, part=part, length=1
        )
        try:
            return bool(remote.call(rpc.GetArtifact, request).data)
        except NotFound:
            return False

    def _send(self, span: Span, part: int) -> bool:
        """Uploads one part, compressed if that helps. Returns False if its file has changed or is gone."""
        if (data := self._catalogue.part(span.digest, part)) is None:
            return False
        self._remote.put(span.name, part, min(data, zlib.compress(data, 1), key=len) if shrinks(data) else data)
        return True

    def _send_wanted(self, span: Span, part: int) -> None:
        """Uploads a part that a node wants and records the outcome. Frees space if the coordinators are full."""
        is_sent = False
        try:
            is_sent = self._send(span, part)
        except ResourceExhausted as error:
            if not self._make_room():
                self.failure = error
        except CloudlessError as error:
            self.failure = None if isinstance(error, NotFound) else error
        with self._lock:
            if is_sent:
                self._sent_s[span.name, part] = time.monotonic()
            else:
                self._sent_s.pop((span.name, part), None)

    def _make_room(self) -> bool:
        """Deletes all that was sent on demand, which can be sent again. Returns whether there was anything."""
        with self._lock:
            names = {name for (name, _), sent_s in self._sent_s.items() if sent_s != float("inf")}
        if names:
            time.sleep(_READ_S)
            self._remote.delete(sorted(names))
            with self._lock:
                self._sent_s = {key: sent_s for key, sent_s in self._sent_s.items() if key[0] not in names}
        return bool(names)

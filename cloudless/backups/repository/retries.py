"""Retries the requests of a repository while its endpoint is unavailable."""

import threading
import time
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import Final

from cloudless.aio.backoff import Backoff
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import Objects
from cloudless.errors import PermissionDenied, Unavailable

PATIENCE_S: Final = 90.0  # how long one request is retried
_DENIED_S: Final = 6.0  # a gateway caches a key's refusal for 5 s, which can happen between two tasks


@dataclass(eq=False, repr=False)
class RetryingObjects:
    """Retries each request while the endpoint is unavailable. Counts the bytes written, or with `reading` the bytes
    read."""

    objects: Objects
    progress: Progress
    _: KW_ONLY
    reading: bool = False
    patience_s: float = PATIENCE_S

    def __post_init__(self) -> None:
        self._lock = threading.Lock()

    def put(self, name: str, data: bytes) -> None:
        """Stores the object with retries, and counts its bytes as progress unless `reading` is set."""
        self._retried(lambda: self.objects.put(name, data))
        if not self.reading:
            self._count(data)

    def get(self, name: str, *, bytes_max: int, offset: int | None = None) -> bytes:
        """Reads the object with retries, and counts its bytes as progress if `reading` is set."""
        data = self._retried(lambda: self.objects.get(name, bytes_max=bytes_max, offset=offset))
        if self.reading:
            self._count(data)
        return data

    def delete(self, name: str) -> None:
        self._retried(lambda: self.objects.delete(name))

    def sizes(self, prefix: str = "") -> dict[str, int]:
        return self._retried(lambda: self.objects.sizes(prefix))

    def _count(self, data: bytes) -> None:
        """Adds the data's length to the transferred bytes of the progress."""
        with self._lock:
            self.progress.transferred_bytes += len(data)

    def _retried[T](self, request: Callable[[], T]) -> T:
        """Returns the request's result, retrying outages and denials with backoff for a limited time."""
        started_s, backoff = time.monotonic(), Backoff(first_s=0.25, max_s=5.0)
        while True:
            try:
                result = request()
            except (Unavailable, PermissionDenied) as error:
                if time.monotonic() - started_s >= (self.patience_s if error.retryable else _DENIED_S):
                    raise
                self.progress.message = error.message
                time.sleep(backoff.fail())
            else:
                self.progress.message = ""
                return result

"""Divides a device's memory for chunks among the uploads and downloads in progress."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

WINDOW_MAX: Final = 4
# A chunk in flight takes about 4 MiB with its encrypted form and the buffers of TLS. All get 1/16 of the memory.
_DEVICE_BYTES_PER_CHUNK: Final = 64 * 2**20


class TransferWindow:
    """Limits the chunks that each transfer may have in flight. Each gets at least one, so a slow client blocks no
    other."""

    def __init__(self, device_memory_bytes: int = 0) -> None:
        """Takes the device's memory; 0 means that it is unknown, and does not limit the window."""
        self._memory_bytes = device_memory_bytes
        self._transfers = 0

    @property
    def size(self) -> int:
        """Returns how many chunks each transfer may hold in memory, given the number in progress."""
        if not self._memory_bytes or not self._transfers:
            return WINDOW_MAX
        return max(1, min(WINDOW_MAX, self._memory_bytes // _DEVICE_BYTES_PER_CHUNK // self._transfers))

    @contextmanager
    def transfer(self) -> Iterator[None]:
        """Counts one more transfer in progress for the duration of the block."""
        self._transfers += 1
        try:
            yield
        finally:
            self._transfers -= 1

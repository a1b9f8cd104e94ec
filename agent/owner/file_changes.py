"""Reports changes of a few files as they happen."""

import asyncio
import os
from collections.abc import Callable, Sequence
from pathlib import Path

from cloudless.agent.device.host_report import stamp
from cloudless.host.inotify import ENTRIES_CHANGED, Inotify


class FileChanges:
    """Calls `on_change` when a file changes. Event loop only. It watches the files' directories, because a file may be
    missing, and editors replace it."""

    def __init__(self, paths: Sequence[Path], on_change: Callable[[], None]) -> None:
        """Notes the files' stamps, and registers an inotify reader with the loop if inotify is available."""
        self._paths = paths
        self._on_change = on_change
        self._stamps = [stamp(path) for path in paths]
        self._inotify = Inotify.open()
        if self._inotify is not None:
            asyncio.get_running_loop().add_reader(self._inotify.file, self._on_events, self._inotify)

    def renew(self) -> bool:
        """Follows links and directories that have changed. Returns False if the caller has to poll."""
        if self._inotify is None:
            return False
        directories = {place.parent for path in self._paths for place in (path, Path(os.path.realpath(path)))}
        watches = [self._inotify.add(directory, ENTRIES_CHANGED) for directory in directories]
        return min(watches) >= 0

    def close(self) -> None:
        if self._inotify is not None:
            asyncio.get_running_loop().remove_reader(self._inotify.file)
            self._inotify.close()

    def _on_events(self, inotify: Inotify) -> None:
        """Drains the inotify events, and calls the callback if any of the files has changed."""
        inotify.drain()
        stamps = [stamp(path) for path in self._paths]
        if stamps != self._stamps:
            self._stamps = stamps
            self._on_change()

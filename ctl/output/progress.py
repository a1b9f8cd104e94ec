"""Shows progress as one updating line on a terminal, and not at all otherwise. The caller prints the results."""

import sys

from cloudless.ctl.app import App
from cloudless.ctl.output import table

_CLEAR = "\r\033[K"


class Progress:
    """Shows a status line on stderr, if that is a terminal."""

    def __init__(self, app: App) -> None:
        self.is_live = sys.stderr.isatty() and app.environment.get("TERM") != "dumb"
        self._shown = ""

    def show(self, text: str) -> None:
        """Replaces the progress line on stderr with the text, cut to the width; only on a terminal."""
        if not self.is_live or text == self._shown:
            return
        import shutil

        columns = shutil.get_terminal_size().columns
        sys.stderr.write(_CLEAR + table.safe(text)[: max(columns - 1, 1)])
        sys.stderr.flush()
        self._shown = text

    def clear(self) -> None:
        if self._shown:
            sys.stderr.write(_CLEAR)
            sys.stderr.flush()
            self._shown = ""

    def __enter__(self) -> Progress:
        return self

    def __exit__(self, *_: object) -> None:
        self.clear()

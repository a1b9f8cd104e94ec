"""Opens text in the user's editor."""

import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from cloudless.errors import InvalidArgument

_FALLBACKS = ("sensible-editor", "vim", "nano", "notepad")


def edit(text: str, environment: Mapping[str, str], *, suffix: str) -> str:
    """Runs VISUAL or EDITOR on a private temporary file that holds `text`, and returns the file's content afterwards.

    Raises InvalidArgument if the editor cannot be started or exits with a nonzero status.
    """
    editor = environment.get("VISUAL") or environment.get("EDITOR") or next(filter(shutil.which, _FALLBACKS), "vi")
    with tempfile.NamedTemporaryFile("wb", prefix="editor-", suffix=suffix, delete=False) as file:
        file.write(text.encode())
    path = Path(file.name)
    try:
        try:
            # Not `subprocess.run`: on an interrupt it kills the editor, which then cannot restore the terminal.
            status = subprocess.Popen([*shlex.split(editor.replace(os.sep, "/")), path]).wait()
        except (OSError, ValueError) as error:
            raise _editor_error(f"cannot start editor {editor}: {error}") from None
        if status:
            raise _editor_error(f"editor {editor} exited with status {status}")
        return path.read_bytes().decode("utf-8-sig").replace("\r\n", "\n")
    finally:
        path.unlink(missing_ok=True)


def _editor_error(message: str) -> InvalidArgument:
    return InvalidArgument(message, reason="NoEditor", remedy="set EDITOR to an installed editor")

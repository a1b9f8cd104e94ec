"""Generates the blocking client from the asyncio client, in the directory that its argument names."""

import re
import subprocess
import sys
from pathlib import Path
from typing import Final

import cloudless

_PACKAGE: Final = Path(cloudless.__file__).parent / "client"
_SUBSTITUTIONS: Final = (
    (r'\A""".*"""\n', '"""Generated from `{source}` by `make docs`; do not edit."""\n'),
    (r"The tasks of one event loop may", "Several threads may"),
    (r"\b(async|await) ", ""),
    (r"\b__a(enter|exit)__", r"__\1__"),
    (r"\bAsync(?=[A-Z])", ""),
    (r"\basync_(?=stream|transport)", ""),
    (r"\b_async_", "_generated_"),
)


def main(directory: Path) -> None:
    """Writes a formatted `_generated_*.py` into the directory for each `_async_*.py` of the client."""
    for source in _PACKAGE.glob("_async_*.py"):
        text = source.read_text()
        for pattern, replacement in _SUBSTITUTIONS:
            text = re.sub(pattern, replacement, text)
        name, text = source.name.replace("_async_", "_generated_"), text.replace("{source}", source.name)
        for command in (("check", "--select=I", "--fix"), ("format",)):
            ruff = [sys.executable, "-m", "ruff", *command, "--quiet", f"--stdin-filename={_PACKAGE / name}"]
            text = subprocess.run(ruff, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout
        (directory / name).write_text(text)


if __name__ == "__main__":
    main(Path(sys.argv[1]))

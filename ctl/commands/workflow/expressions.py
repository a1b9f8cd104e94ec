"""Lets the commands that work without a fabric use expressions, whatever this installation has."""

from contextlib import AbstractContextManager
from pathlib import Path

from cloudless.host import expression_libraries


def borrowed_libraries() -> AbstractContextManager[None]:
    """Prefers the Python of a release on this computer, as after `start`, because it needs no download."""
    from cloudless.release.installation import Installation

    installations = (Installation(home=Path.home()), Installation())
    return expression_libraries.borrowed(*(each.current / "bin/python" for each in installations))

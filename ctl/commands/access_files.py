"""Delivers a device's configuration, which cannot be fetched again, to a file or to standard output."""

import contextlib
import os
import stat
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cloudless.ctl.app import App
from cloudless.ctl.output import formats
from cloudless.errors import AlreadyExists, FailedPrecondition, InvalidArgument

Deliver = Callable[[str, dict[str, Any], str], None]


def destination(app: App, file: str, *, name: str, replace: bool) -> Deliver:
    """Checks the output file before the device is added, and returns the function that delivers the configuration.
    Raises InvalidArgument."""
    path = Path(file).expanduser()
    if file and path.exists() and not (replace and path.is_file()):
        raise InvalidArgument(
            f"{path} exists, and nothing was changed",
            remedy=f"choose another file, or add --replace to give device {name} a new key and overwrite it",
        )
    if file and not (path.parent.is_dir() and os.access(path.parent, os.W_OK)):
        raise InvalidArgument(f"cannot write to {path.parent}, and nothing was changed", remedy="choose another file")

    def deliver(format: str, added: dict[str, object], text: str) -> None:
        """Writes the device's configuration to a private file, or prints it."""
        try:
            if file:
                from cloudless.host.files import write_private

                write_private(path, text.encode())
                formats.print_result(app, format, added, f"wrote {path}")
            else:
                _print(app, format, added, text)
        except OSError as error:
            raise FailedPrecondition(
                f"device {name} was added, but its configuration cannot be written: {error.strerror}",
                remedy="repeat the command with --replace",
            ) from error

    return deliver


def explained(error: AlreadyExists, *, name: str, owner: str) -> AlreadyExists:
    """Adds a remedy to the error for an existing device, and a note if the shell's `> FILE` has emptied its
    configuration."""
    if error.reason != "AccessDeviceExists":
        return error
    again = f"cloudlessctl access add {name}{f' --owner {owner}' if owner else ''} --replace --out FILE"
    emptied = ". Your shell has emptied the output file; a device that has imported it still works"
    status = _output_file()
    return AlreadyExists(
        error.message + (emptied if status is not None and not status.st_size else ""),
        reason=error.reason,
        remedy=f"choose another name, or get a new configuration, which ends the old one: {again}",
    )


def _print(app: App, format: str, added: dict[str, object], text: str) -> None:
    """Prints the device's configuration, and makes a redirected output file private first."""
    # A shell creates the file for everyone to read. Some file systems have no modes.
    if os.name == "posix" and _output_file() is not None:
        with contextlib.suppress(OSError):
            os.fchmod(sys.stdout.fileno(), 0o600)
    formats.print_result(app, format, {**added, "configuration": text}, *text.splitlines())
    sys.stdout.flush()


def _output_file() -> os.stat_result | None:
    """Returns the status of standard output if it is a regular file, or else None."""
    try:
        status = os.fstat(sys.stdout.fileno())
    except OSError:  # some streams have no descriptor
        return None
    return status if stat.S_ISREG(status.st_mode) else None

"""Executes the program of a launch record. It runs outside the agent, and imports only built-in modules."""

import errno
import os

from records import Record, one


class Refused(Exception):
    """Reports a launch step that could not be done. `stage` is `exec` when the program itself is at fault."""

    def __init__(self, stage: str, number: int, text: str) -> None:
        super().__init__(text)
        self.report = f"{stage} {number} {text}".encode(errors="replace")


def enter_working_dir(record: Record) -> None:
    """Changes to the record's working directory, if it has one. Raises Refused."""
    if folder := one(record, "working_dir"):
        try:
            os.chdir(folder)
        except OSError as error:
            raise Refused("working_dir", error.errno or 0, f"working directory {folder}: {error.strerror}") from None


def execute(record: Record) -> None:
    """Replaces this process with the record's program, searching its PATH. Raises Refused if that fails."""
    arguments = record["arg"]
    environment = dict(item.split("=", 1) for item in record.get("env", []))
    name = arguments[0]
    places = [name] if "/" in name else [f"{place}/{name}" for place in environment.get("PATH", "").split(":") if place]
    failure = OSError(errno.ENOENT, os.strerror(errno.ENOENT))
    for path in places:
        try:
            os.execve(path, arguments, environment)  # noqa: S606 (executing is this program's purpose)
        except OSError as error:
            if failure.errno != errno.EACCES:
                failure = error
    raise Refused("exec", failure.errno or 0, f"{name}: {failure.strerror}")

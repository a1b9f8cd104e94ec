"""Reads and writes the small files that the agent and the shim exchange: NUL-terminated key=value items.

`shim.py` and `launch.py` run without the rest of the project, so this module uses only the standard library's built-in
modules. The last item is `end=`, so a file truncated by a power loss reads as absent.
"""

import os

TYPE_CHECKING = False  # every shim would pay for importing `typing` or `collections`
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

Record = dict[str, list[str]]
_RESERVED_BYTES = 512  # more than an exit record needs


def encode(fields: Mapping[str, str | int | Sequence[str]]) -> bytes:
    """Encodes fields as a record. Raises ValueError for a value with a NUL byte, which no argument or variable can
    contain."""
    items = []
    for key, value in fields.items():
        values = [str(value)] if isinstance(value, (str, int)) else value
        for text in values:
            if "\0" in text:
                raise ValueError(f"{key} holds a NUL byte")
            items.append(f"{key}={text}\0")
    return "".join([*items, "end=\0"]).encode("utf-8", "surrogateescape")


def decode(data: bytes) -> Record | None:
    """Decodes a record; returns None if it is incomplete."""
    items = data.decode("utf-8", "surrogateescape").split("\0")
    if items[-2:] != ["end=", ""]:
        return None
    record: Record = {}
    for item in items[:-2]:
        key, _, value = item.partition("=")
        record.setdefault(key, []).append(value)
    return record


def read(path: str | os.PathLike[str]) -> Record | None:
    """Reads a record; returns None if it is missing or incomplete."""
    try:
        with open(path, "rb") as file:
            return decode(file.read())
    except FileNotFoundError:
        return None


def write(path: str | os.PathLike[str], fields: Mapping[str, str | int | Sequence[str]]) -> None:
    """Writes a record atomically, so that readers see the old or the new one even if the writer crashes. The write may
    be lost in a power cut. Raises OSError, which names the file."""
    os.rename(_write_beside(os.fspath(path), encode(fields)), path)


def reserve(path: str | os.PathLike[str]) -> str:
    """Reserves disk space for a small record that this process writes later, when the disk may be full. Returns the
    placeholder file. Raises as `write` does."""
    return _write_beside(os.fspath(path), bytes(_RESERVED_BYTES))


def _write_beside(path: str, data: bytes) -> str:
    """Writes the temporary file that is then renamed to the record. Reuses the space that `reserve` allocated."""
    temporary = f"{path}.{os.getpid()}.tmp"
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        left = data
        while left:
            left = left[os.write(descriptor, left) :]
        os.ftruncate(descriptor, len(data))
    except OSError as error:
        os.unlink(temporary)
        error.filename = path
        raise
    finally:
        os.close(descriptor)
    return temporary


def one(record: Record, key: str, default: str = "") -> str:
    """Returns the first value of a key, or `default`."""
    values = record.get(key)
    return values[0] if values else default


def number(record: Record, key: str) -> int:
    """Returns the first value of a key as an integer, or 0."""
    values = record.get(key)
    return int(values[0]) if values else 0


def launch_failure(record: Record, report: bytes) -> bytes:
    """Returns the failure in `report`, the first data on the launcher's error pipe; empty if the program runs."""
    if "proot" not in record:
        return report
    return b"" if report.startswith(b"ok ") else report or b"setup 0 proot exited at once; see the container's log"


def stat_fields(pid: int | str) -> list[bytes]:
    """Returns the fields of /proc/PID/stat that follow the command name; empty if this user can see no such process."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            return file.read().rpartition(b")")[2].split()
    except FileNotFoundError, ProcessLookupError, PermissionError:  # with hidepid=1, another user's process
        return []


def start_time(pid: int) -> int:
    """Returns when a process began, in clock ticks since boot. With the pid, this identifies it uniquely. Returns 0 if
    this user can see no such process (a zombie still counts)."""
    return int(fields[19]) if (fields := stat_fields(pid)) else 0


def boot_id() -> str:
    """Returns an id that changes with every boot; empty if the kernel provides none."""
    try:
        with open("/proc/sys/kernel/random/boot_id") as file:
            return file.read().strip()
    except OSError:
        return ""

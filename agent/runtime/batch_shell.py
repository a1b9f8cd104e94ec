"""Defines the program of a batch step's warm container: a shell loop that starts the items which the agent queues.

The agent writes `start ITEM SLOT` or `stop ITEM` to the pipe `queue`. ITEM is a directory with the script `run`. The
loop adds `pid`, `stdout`, `stderr` and `status`, and writes ITEM to the pipe `done`. Items stay in the loop's process
group, so that the runtime stops and freezes them with it. What an item leaves running is therefore found by its open
files: stderr, and descriptor 9, which survives a redirection of that. All are killed at once, because a script whose
child has died would go on. `cat` reads /proc, because `read` takes seconds for that under proot.

A slot with a mounted view has a loop of its own, which reads the pipe `queueSLOT`. For items with stand-ins, nothing
collects what they write outside the view. The first loop lists in `strays` what has changed meanwhile in the
places where the container lets it write. Some shells compare only the seconds of times, so for a name that was not
`present` at the start, the same time counts as later.

The loop makes `user` last, or its own lookups would count for the first items. The status is appended, because ext4
writes a file to the disk at once if it was truncated first.
"""

import contextlib
import errno
import functools
import os
import platform
import stat
import sys
import sysconfig
from pathlib import Path
from typing import Final

from cloudless.core.batch_variables import KEYS, SHELL_LINE
from cloudless.core.replacing import replace
from cloudless.core.spec import Container
from cloudless.host.files import opened

DIRECTORY_VARIABLE: Final = "CLOUDLESS_BATCH"
QUEUE: Final = "queue"
DONE: Final = "done"
USER: Final = "user"  # an empty file of the loop, whose owner is the user that items run as
VIEW: Final = "view"  # with the number of a slot, the directory of its stand-ins
LOOKUPS: Final = "lookups"  # a pipe with the paths that items look up, if the runtime can tell
ANSWERS: Final = "answers"  # a pipe with the numbers of the lookups that may go on
CONNECTED: Final = "/dev/tcp/"  # among the lookups, a connection; a port of localhost follows, as in bash
STRAYS: Final = "strays"
INTERRUPTED: Final = "interrupted"  # the status of an item that ran when the container ended

_BEGIN: Final = r"""
trap 'exit 0' TERM INT
cd "$CLOUDLESS_BATCH" || exit
exec 3<>queue 4<>done
export TMPDIR="${TMPDIR:-/tmp}"
for item in i*; do
  if [ -e "$item/pid" ] && [ ! -s "$item/status" ]; then echo interrupted >"$item/status"; echo "$item" >&4; fi
done
can_write() { [ -n "$1" ] && mkdir "$1/.cloudless-$$" && rmdir "$1/.cloudless-$$"; } 2>/dev/null
set --
for place in "$TMPDIR" /tmp /var/tmp "${HOME%/}"; do
  for known; do if [ "$place" -ef "$known" ]; then place=; fi; done
  if can_write "$place"; then set -- "$@" "$place"; fi
done
if can_write /; then set -- "$@" ""; fi
present=
for place; do present="$present $(echo "$place"/*) "; done
: >user
"""
_LOOP: Final = r"""
list_strays() {
  for place; do
    if [ -n "$place" ] && [ "$item/status" -nt "$place" ]; then continue; fi
    for left in "$place"/*; do
      case "$left" in /dev | /etc | /proc | /run | /sys | /tmp | /var | "$HOME") continue ;; esac
      case "${left##*/}" in i[0-9]*-*-* | view[0-9]* | queue* | done | spares | cache | user) continue ;; esac
      case "${left##*/}" in cloudless | lookups | answers | world | bin | packages | programs) continue ;; esac
      case "$present" in
      *" $left "*) [ "$left" -nt "$item/status" ] ;;
      *) [ -O "$left" ] && [ ! "$left" -ot "$item/status" ] ;;
      esac && echo "$left" >>"$item/strays"
    done
  done
}
add_tree() {
  kill -STOP "$1" || return
  doomed="$doomed$IFS$1"
  for line in $(cat /proc/[0-9]*/stat); do
    case "${line##*) }" in ?" $1 "*) add_tree "${line%% *}" ;; esac
  done
}
end_processes() {
  doomed= IFS='
'
  if [ -n "$1" ]; then add_tree "$1"; fi
  for left in /proc/[0-9]*; do
    if [ "$left/fd/9" -ef "$item/stderr" ] || [ "$left/fd/2" -ef "$item/stderr" ]; then
      doomed="$doomed$IFS${left##*/}"
    fi
  done
  if [ -n "$doomed" ]; then kill -KILL $doomed; fi
}
while :; do
  read -r verb item CLOUDLESS_SLOT <&3 || continue
  if [ "$verb" = start ] && [ ! -e "$item/pid" ]; then
    {
      : >"$item/status"
      (export CLOUDLESS_SLOT; . "./$item/run") </dev/null >"$item/stdout" 2>"$item/stderr" 9>&2 3<&- 4>&-
      status=$?
      end_processes
      list_strays "$@"
      echo $status >>"$item/status"
      echo "$item" >&4
    } 2>/dev/null &
    echo $! $CLOUDLESS_SLOT >"$item/pid"
  elif [ "$verb" = stop ] && [ ! -s "$item/status" ]; then
    if read -r pid _ <"$item/pid"; then (end_processes "$pid"); fi 2>/dev/null
    echo 137 2>/dev/null >"$item/status"
    echo "$item" >&4
  fi
  jobs >/dev/null
done
"""


def with_loop(container: Container) -> Container:
    """Returns the container with the batch loop as its program. Applies before the runtime is chosen."""
    words = ("sh", "-c", _BEGIN + SHELL_LINE + _LOOP, "cloudless-batch")
    command, process = (words if container.image else ()), (words if container.process else ())
    return replace(container, command=command, process=process, args=(), substitution=None)


def sealed_variables(process: int) -> dict[str, bytes]:
    """Returns the entries of the batch's secret with which a loop has started. Raises OSError."""
    entries = (entry.partition(b"=") for entry in Path(f"/proc/{process}/environ").read_bytes().split(b"\0"))
    return {os.fsdecode(name): value for name, _, value in entries if os.fsdecode(name).startswith(KEYS)}


def slot_command(slot: int) -> tuple[str, ...]:
    """Returns the command that leaves a loop for the slot, which has its pipe open by then."""
    begin = f'cd "$CLOUDLESS_BATCH" || exit; exec 3<>{QUEUE}{slot} 4<>done </dev/null >/dev/null 2>&1'
    return "sh", "-c", f"{begin}; ({SHELL_LINE}{_LOOP}) &", "cloudless-batch"


def tell_slot(directory: int, slot: int, line: str) -> bool:
    """Writes to the loop of a slot, and returns False if that has ended."""
    try:
        pipe = open_pipe(directory, f"{QUEUE}{slot}", os.O_WRONLY)
        try:
            return os.write(pipe, line.encode()) == len(line)
        finally:
            os.close(pipe)
    except OSError:
        return False


def open_pipe(directory: int, name: str, flags: int = os.O_RDWR) -> int:
    """Opens a named pipe, by default for both ends, so that neither waits for the other. Raises OSError if the
    replica has replaced it."""
    if not stat.S_ISFIFO(os.stat(name, dir_fd=directory, follow_symlinks=False).st_mode):
        raise OSError(errno.EINVAL, f"{name} is no pipe")
    pipe = os.open(name, flags | os.O_NONBLOCK | os.O_NOFOLLOW, dir_fd=directory)
    if not stat.S_ISFIFO(os.fstat(pipe).st_mode):
        os.close(pipe)
        raise OSError(errno.EINVAL, f"{name} is no pipe")
    return pipe


def make_pipes(path: Path) -> None:
    """Creates the pipes `queue` and `done` in the directory, writable for all. Idempotent. Raises OSError."""
    with opened(path, os.O_RDONLY | os.O_DIRECTORY) as directory:
        for name in (QUEUE, DONE):
            _make_pipe(directory, name)


def make_slot_pipe(directory: int, slot: int) -> None:
    """Creates a new pipe for a slot, so that no earlier loop reads from it."""
    with contextlib.suppress(FileNotFoundError):
        os.unlink(f"{QUEUE}{slot}", dir_fd=directory)
    _make_pipe(directory, f"{QUEUE}{slot}")


def _make_pipe(directory: int, name: str) -> None:
    with contextlib.suppress(FileExistsError):
        os.mkfifo(name, dir_fd=directory)
    pipe = open_pipe(directory, name)
    try:
        os.fchmod(pipe, 0o666)  # the container may run as any user
    finally:
        os.close(pipe)


def own_paths(seen_at: str) -> list[str]:
    """Returns how those paths begin that are the node's in any view: the kernel's, Python's and the batch's own."""
    names = ("packages", "programs", "world", "cache", "bin", *(f"i{digit}" for digit in range(10)))
    python = sysconfig.get_path("stdlib") if sys.base_prefix in ("/usr", "/usr/local") else sys.base_prefix
    system = ("/proc", "/dev", "/sys", "/lib", "/bin", "/usr/lib/locale", python)
    return [*(f"{seen_at}/{name}" for name in names), *(f"{path}/" for path in system)]


def interpreter() -> str:
    """Returns the path of the Python that a batch's process gets, and of which the built-in image has a copy."""
    return os.path.realpath(sys.executable)


def interpreter_paths() -> list[str]:
    """Returns the paths that the sandbox must let the interpreter read: not its whole prefix, which may be ~/.local,
    with the node's key below it."""
    libraries = Path(sys.base_prefix, "lib").glob("*.so*")
    return [interpreter(), sysconfig.get_path("stdlib"), *map(str, () if sys.base_prefix == "/usr" else libraries)]


@functools.cache
def python_platform() -> str:
    """Returns the platform that a wheel must be built for, such as `3.11-x86_64-gnu`."""
    target = sysconfig.get_config_var("HOST_GNU_TYPE") or ""
    library = next((libc for libc in ("android", "musl") if libc in target), "gnu")
    machine = platform.machine()
    if sys.maxsize < 2**32:  # a 32-bit system on a 64-bit kernel
        machine = {"aarch64": "armv7l", "armv8l": "armv7l", "x86_64": "i686"}.get(machine, machine)
    return f"{sys.version_info.major}.{sys.version_info.minor}-{machine}-{library}"

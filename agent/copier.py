"""Reads or writes the files of one container, as the process `python -I -m cloudless.agent.copier PLAN`.

It opens the container's root, then drops every privilege that the container lacks: it joins the container's cgroups and
user namespace (if any), switches to its user, and keeps only its file-related capabilities. Only then does it resolve a
path. Symbolic links cannot escape that root. PLAN is a JSON object (`Plan`).

It writes the line `opened` to standard error, and at the end one line of JSON: files, bytes, left_out, left_out_count,
and on failure error (a code of cloudless.errors), message, reason and remedy. It starts after reading one byte from
standard input. An upload's archive follows that byte; a download's archive goes to standard output.
"""

import ctypes
import errno
import json
import os
import resource
import signal
import stat
import struct
import sys
from collections.abc import Collection
from dataclasses import asdict, dataclass
from typing import Any, Final

from cloudless.archive.packing import Packer
from cloudless.archive.report import Report
from cloudless.archive.tarstream import BadArchive, last_name
from cloudless.archive.unpacking import Owners, Unpacker
from cloudless.errors import CloudlessError, FailedPrecondition, Internal, InvalidArgument, NotFound, ResourceExhausted
from cloudless.host.linux import checked, libc

_OPENAT2: Final = 437  # the same number on every architecture
_RESOLVE_NO_MAGICLINKS, _RESOLVE_NO_SYMLINKS, _RESOLVE_IN_ROOT = 0x02, 0x04, 0x10
_CLONE_NEWUSER: Final = 0x1000_0000
_PR_SET_PDEATHSIG, _PR_SET_KEEPCAPS, _PR_CAPBSET_DROP, _PR_SET_NO_NEW_PRIVS = 1, 8, 24, 38
_CAPABILITY_VERSION_3: Final = 0x2008_0522
_FOLDER: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
_LINKS_MAX: Final = 40  # as in the kernel
_READ_BYTES: Final = 256 * 1024


@dataclass(frozen=True)
class Plan:
    """Describes one copy. `root` is the directory that the container sees at `mounted_at`; relative paths start at
    `working_dir`. With `pid`, the copier joins that process's cgroups and user namespace. `uid` None: it keeps its own
    user."""

    root: str
    mounted_at: str
    working_dir: str
    path: str
    upload: bool
    contents: bool
    pid: int = 0
    uid: int | None = None
    gid: int = 0
    groups: tuple[int, ...] = ()
    capabilities: tuple[int, ...] = ()
    owners: str = Owners.PROCESS.value  # applies to uploads; a non-default value makes a download keep numeric owners
    durable: bool = False  # an upload ends by syncing its file system
    exact: bool = False  # the archive includes all metadata that a snapshot preserves
    in_place: bool = False  # this and the next as in `Unpacker`
    continues: bool = False
    of_node: bool = False  # `root` is a host path, in which a container may have planted a link since it was checked


def main() -> None:
    """Opens the plan's root, awaits a go on stdin, copies confined, and reports as JSON on stderr."""
    plan = Plan(**json.loads(sys.argv[1]))
    report, failure = Report(), None
    signal.signal(signal.SIGTERM, _stop)
    try:
        checked(libc.prctl(_PR_SET_PDEATHSIG, signal.SIGTERM), "prctl")
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        os.umask(0o022)
        root = _open_root(plan)
        os.write(2, b"opened\n")
        if os.read(0, 1) != b"g":
            return
        if os.geteuid() == 0:
            confine(plan)
        report = upload(plan, root) if plan.upload else download(plan, root)
    except CloudlessError as error:
        failure = error
    except BadArchive as error:
        failure = InvalidArgument(str(error), reason="BadArchive")
    except OSError as error:
        failure = _from_os_error(error, plan.path)
    line: dict[str, Any] = asdict(report)
    if failure is not None:
        line |= {"error": failure.code, "message": failure.message, "reason": failure.reason, "remedy": failure.remedy}
    os.write(2, json.dumps(line).encode() + b"\n")


def _open_root(plan: Plan) -> int:
    """Returns an O_PATH descriptor of the plan's root, following no symlink for a node's path."""
    if plan.of_node:
        try:
            return resolve(os.open("/", os.O_PATH), plan.root, os.O_PATH | os.O_DIRECTORY, _RESOLVE_NO_SYMLINKS)
        except OSError as error:
            raise _from_os_error(error, plan.root) from None
    try:
        return os.open(plan.root, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError as error:
        what = f"cannot open the root of the container or volume: {error.strerror}"
        raise FailedPrecondition(what, reason="CannotRead", remedy="retry when it is ready") from None


def _stop(_number: int, _frame: object) -> None:
    """Exits by exception, so that partial results are cleaned up."""
    raise SystemExit(128 + signal.SIGTERM)


def upload(plan: Plan, root: int) -> Report:
    """Unpacks the archive on standard input below the root, and returns the report."""
    base, rename = _destination(plan, root)
    unpacker = Unpacker(
        base,
        rename=rename,
        owners=Owners(plan.owners),
        exact=plan.exact,
        in_place=plan.in_place,
        continues=plan.continues,
    )
    # The caller also stops the copier by closing standard input. EOF is handled where cleanup is safe.
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    try:
        while data := os.read(0, _READ_BYTES):
            unpacker.feed(data)
        report = unpacker.finish()
        if plan.durable:
            checked(libc.syncfs(base), "syncfs")
        return report
    finally:
        unpacker.abandon()


def download(plan: Plan, root: int) -> Report:
    """Writes an archive of the plan's path to standard output, and returns the report."""
    descriptor = resolve(
        root, inside(plan), os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY | (os.O_NOATIME if plan.exact else 0)
    )
    name = last_name(plan.path)  # the receiver requires the name as it was requested
    packer = Packer(owners=Owners(plan.owners) is not Owners.PROCESS, exact=plan.exact, strict=plan.of_node)
    folder = stat.S_ISDIR(os.fstat(descriptor).st_mode)
    for piece in packer.stream(descriptor, name or "root", contents=folder and (plan.contents or not name)):
        view = memoryview(piece)
        while view:
            view = view[os.write(1, view) :]
    return packer.report


def _destination(plan: Plan, root: int) -> tuple[int, str | None]:
    """Returns the open destination directory, and the new name of the entries' first path component, if any."""
    path = inside(plan)
    try:
        return resolve(root, path, _FOLDER), None
    except NotADirectoryError:
        if plan.contents or path.endswith("/"):
            raise
    except FileNotFoundError:
        if plan.contents or path.endswith("/"):
            raise NotFound(
                f"directory {plan.path} does not exist",
                reason="PathNotFound",
                remedy="create it first, with exec -- mkdir"
                if Owners(plan.owners) is Owners.PROCESS
                else "name a directory that exists, or copy the directory itself, without a trailing / or /.",
            ) from None
    parent, _, name = path.rpartition("/")
    if name in ("", ".", ".."):
        raise InvalidArgument(f"{plan.path} does not name a file", reason="BadPath")
    return resolve(root, parent or "/", _FOLDER), name


def inside(plan: Plan) -> str:
    """Returns the plan's path within the root. Raises FailedPrecondition (`OutsideFolder`) for one outside it."""
    path = plan.path if plan.path.startswith("/") else f"{plan.working_dir.rstrip('/')}/{plan.path}"
    if plan.mounted_at == "/":
        return path
    own = plan.mounted_at.rstrip("/")
    if path != own and not path.startswith(own + "/"):
        raise FailedPrecondition(
            f"{plan.path} is outside the replica's directory {own}",
            reason="OutsideFolder",
            remedy=f"a process shares the device's file system; use a path below {own}, or a relative path",
        )
    return path[len(own) :] or "/"


def resolve(root: int, path: str, flags: int, restrictions: int = 0) -> int:
    """Opens a path confined to `root`: neither `..` nor symbolic links can leave it. Raises OSError."""
    how = struct.pack("=QQQ", flags | os.O_CLOEXEC, 0, _RESOLVE_IN_ROOT | _RESOLVE_NO_MAGICLINKS | restrictions)
    encoded = os.fsencode(path)
    for _ in range(16):
        found = int(libc.syscall(_OPENAT2, root, encoded, how, ctypes.c_size_t(len(how))))
        if found >= 0:
            return found
        number = ctypes.get_errno()
        if number != errno.EAGAIN:  # something was renamed meanwhile
            break
    if number == errno.ENOSYS:
        return resolve_by_steps(root, path, flags, follow=not restrictions & _RESOLVE_NO_SYMLINKS)
    raise OSError(number, os.strerror(number), path)


def resolve_by_steps(root: int, path: str, flags: int, *, follow: bool) -> int:
    """Does the work of `resolve` without openat2, which Android and Linux before 5.6 lack. The kernel gets one name at
    a time, and never a link or `..`, so a concurrent change cannot lead it outside either."""
    names, parents, links = path.split("/")[::-1], [os.dup(root)], 0

    def go_up(depth: int) -> None:
        """Closes the open directories beyond this depth, but never the root."""
        while len(parents) > max(depth, 1):
            os.close(parents.pop())

    try:
        while names:
            name = names.pop()
            if name in ("", ".", ".."):
                go_up(len(parents) - 1 if name == ".." else len(parents))
            elif stat.S_ISLNK(os.lstat(name, dir_fd=parents[-1]).st_mode):
                if (links := links + 1) > _LINKS_MAX or not follow:
                    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
                target = os.readlink(name, dir_fd=parents[-1])
                names += target.split("/")[::-1]
                if target.startswith("/"):
                    go_up(1)
            elif names:
                parents.append(os.open(name, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parents[-1]))
            else:
                return os.open(name, flags | os.O_NOFOLLOW, dir_fd=parents[-1])
        return os.open(".", flags, dir_fd=parents[-1])
    finally:
        for parent in parents:
            os.close(parent)


def confine(plan: Plan) -> None:
    """Adopts the container's resource accounting and privileges. Raises OSError."""
    if plan.pid:
        _join_cgroups(plan.pid)
        own, theirs = (os.stat(f"/proc/{pid}/ns/user").st_ino for pid in ("self", plan.pid))
        if own != theirs:
            namespace = os.open(f"/proc/{plan.pid}/ns/user", os.O_RDONLY | os.O_CLOEXEC)
            checked(libc.setns(namespace, _CLONE_NEWUSER), "joining the user namespace")
            os.close(namespace)
    if plan.uid is None:
        return
    for capability in range(64):
        if capability not in plan.capabilities:
            libc.prctl(_PR_CAPBSET_DROP, capability)  # fails with EINVAL past the kernel's last capability
    checked(libc.prctl(_PR_SET_KEEPCAPS, 1), "keeping capabilities")
    os.setgroups(plan.groups)
    os.setresgid(plan.gid, plan.gid, plan.gid)
    os.setresuid(plan.uid, plan.uid, plan.uid)
    mask = sum(1 << capability for capability in plan.capabilities)
    low, high = mask & 0xFFFF_FFFF, mask >> 32
    header = struct.pack("=Ii", _CAPABILITY_VERSION_3, 0)
    checked(libc.capset(header, struct.pack("=6I", low, low, 0, high, high, 0)), "capset")
    checked(libc.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "no_new_privs")
    checked(libc.prctl(_PR_SET_PDEATHSIG, signal.SIGTERM), "prctl")  # changing the user clears this signal


def _join_cgroups(pid: int) -> None:
    """Moves this process into the cgroups of `pid`. Call it after all imports, so that only the copy is charged
    there."""
    own = _cgroups_of("self")
    mounts = _hierarchies(own)
    for controllers, path in _cgroups_of(str(pid)).items():
        if own.get(controllers) != path and controllers in mounts:
            with open(f"{mounts[controllers]}{path.rstrip('/')}/cgroup.procs", "w") as file:
                file.write("0")


def _cgroups_of(process: str) -> dict[str, str]:
    """Returns the process's cgroup in each hierarchy, by that hierarchy's controllers; "" is version 2."""
    with open(f"/proc/{process}/cgroup") as file:
        return {controllers: path for _, controllers, path in (line.rstrip("\n").split(":", 2) for line in file)}


def _hierarchies(names: Collection[str]) -> dict[str, str]:
    """Returns the mount point of each of these cgroup hierarchies, which are named as in `_cgroups_of`."""
    found: dict[str, str] = {}
    with open("/proc/self/mountinfo") as file:
        for line in file:
            fields, _, rest = line.rstrip("\n").partition(" - ")
            kind, _, options = rest.split(" ", 2)
            root, point = fields.split(" ")[3:5]
            if root != "/" or kind not in ("cgroup", "cgroup2"):
                continue
            if kind == "cgroup2":
                found.setdefault("", point)
                continue
            for name in names:
                if name and set(name.split(",")) <= set(options.split(",")):
                    found.setdefault(name, point)
    return found


def _from_os_error(error: OSError, path: str) -> CloudlessError:
    """Returns the CloudlessError that corresponds to the OS error's errno, naming the path."""
    text = error.strerror or str(error)
    match error.errno:
        case errno.ENOENT:
            return NotFound(f"{path} does not exist", reason="PathNotFound")
        case errno.ENOSPC | errno.EDQUOT:
            return ResourceExhausted(f"{path}: {text}", reason="DiskFull")
        case errno.EACCES | errno.EPERM | errno.EROFS:
            return FailedPrecondition(f"{path}: {text}", reason="PathRefused")
        case errno.ENOTDIR | errno.EISDIR | errno.ELOOP | errno.ENXIO | errno.ENAMETOOLONG:
            return InvalidArgument(f"{path}: {text}", reason="BadPath")
        case _:
            return Internal(f"{path}: {text}")


if __name__ == "__main__":
    main()

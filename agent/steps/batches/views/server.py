"""Serves the user's files as a read-only FUSE file system: `python -I -S server.py UID GID [UNLOGGED...]`.

It runs in the views' directory, and outlives the agent, as the items do. It mounts `lower` in a mount namespace of its
own, so no mount is left when it ends, which it does with its directory. It asks the agent on the socket `agent` for
what it does not know, and logs what the items of slot N look up and open in `N/log`. The protocol is that of
<linux/fuse.h>, version 7.31; libfuse is on few devices, and Python's bindings for it have no wheels.
"""

import ctypes
import errno
import functools
import marshal
import os
import resource
import select
import socket
import stat
import struct
import sys
from collections.abc import Callable, Iterator

type Entry = tuple[int, int, int, str]  # as in `facts`
type Question = tuple[str, str]

_REQUEST, _REPLY = struct.Struct("=IIQQIII4x"), struct.Struct("=IiQ")
_ATTRIBUTES, _DIRECTORY_ENTRY = struct.Struct("=QQQqqqIIIIIII12x"), struct.Struct("=QQII")
_INIT, _DESTROY, _INTERRUPT, _FORGETS = 26, 38, 36, (2, 42)
_READ_PAGES = 256
# It reads ahead, looks up several names of a directory at once, reads large pieces, and keeps the targets of links.
_FEATURES = 1 | 1 << 18 | 1 << 22 | 1 << 23
_KEEP_CACHE = 2
_FOREVER_S = 2**31
_NO_INODE = 0xFFFF_FFFF
_SLAVE_TREE, _READ_ONLY_NO_DEVICES = 0x84000, 7
_SIGKILL = 1 << 8  # in a mask of signals
_CHECK_MS = 1000
STOP = "stop"  # asks the agent to end the item of a slot, and has no answer
# The item will run again, so it should do nothing more.
_ENDS_ITEM = ("!SystemFileMissing ", "!ProgramMissing ", "!ModuleMissing ", "!NoTrueView ")
_IMPORTING = ".cloudless-import-"  # as in `facts`, which this program does not import


class _Unknown(Exception):
    pass


def _failure(number: int) -> OSError:
    return OSError(number, os.strerror(number))


def _is_killed(pid: int) -> bool:
    try:
        with open(f"/proc/{pid}/status", "rb") as file:
            pending = [int(line.split()[1], 16) for line in file if line.startswith((b"SigPnd", b"ShdPnd"))]
    except OSError:
        return True
    return any(mask & _SIGKILL for mask in pending)


class _Files:
    """Answers the kernel's requests from `known`, and raises `_Unknown` with the question that it lacks."""

    def __init__(self, uid: int, gid: int, unlogged: list[str]) -> None:
        self._owner, self._unlogged = (uid, gid), tuple(f"{directory}/" for directory in unlogged)
        self.known: dict[Question, object] = {}
        self.refusals: dict[Question, str] = {}
        self.slots: dict[int, int] = {}  # by the device of their roots
        self._nodes: list[tuple[str, Entry]] = [("/", (stat.S_IFDIR | 0o755, 0, 0, ""))] * 2
        self._logged: dict[int, set[bytes]] = {}
        self._numbers: dict[str, int] = {}
        self._importing: dict[int, str] = {}  # by thread: the directory that it is about to list for Python's modules
        self._listed: dict[str, list[tuple[str, Entry]]] = {}
        self._page = functools.cache(self._encoded_page)
        self.handlers: dict[int, Callable[[int, int, bytes], bytes]] = {
            1: self._look_up,
            3: lambda node, *_: struct.pack("=Q8x", _FOREVER_S) + self._attributes(node),
            5: lambda node, *_: os.fsencode(self._nodes[node][1][3]),
            14: self._open,
            15: lambda _, __, body: os.pread(*(struct.unpack_from("=QQI", body)[at] for at in (0, 2, 1))),
            17: lambda *_: struct.pack("=40xIII28x", 4096, 255, 4096),  # statfs
            18: self._release,
            27: lambda *_: bytes(16),  # opendir; the kernel keeps no entries, so that each listing is logged
            28: self._list,
            29: lambda *_: b"",
        }

    def _slot_of(self, pid: int) -> int | None:
        """The agent's own lookups have none."""
        try:
            return self.slots.get(os.stat(f"/proc/{pid}/root").st_dev)
        except OSError:
            return None

    def _is_logged(self, path: str) -> bool:
        return not f"{path}/".startswith(self._unlogged)

    def _log(self, pid: int, path: str, state: str) -> None:
        slot = self._slot_of(pid) if state.startswith("!") or self._is_logged(path) else None
        if slot is not None:
            with open(f"{slot}/log", "ab", buffering=0) as log:
                logged = self._logged[slot] = self._logged.get(slot, set()) if log.tell() else set()
                if (record := os.fsencode(f"{path}\0{state}\0")) not in logged:
                    logged.add(record)
                    log.write(record)

    def _answer[T](self, kind: str, path: str, pid: int, _: type[T]) -> T:
        if (question := (kind, path)) in self.refusals:
            self._log(pid, path, self.refusals[question])
            if self.refusals[question].startswith(_ENDS_ITEM) and (slot := self._slot_of(pid)) is not None:
                raise _Unknown((STOP, str(slot)))
            raise _failure(errno.EACCES)
        if question not in self.known:
            raise _Unknown(question)
        return self.known[question]  # type: ignore[return-value]

    def _attributes(self, node: int) -> bytes:
        mode, size, mtime_ns, target = self._nodes[node][1]
        size = len(os.fsencode(target)) or size  # the kernel cuts a link's target there
        seconds, rest = divmod(mtime_ns, 10**9)
        return _ATTRIBUTES.pack(node, size, -(-size // 4096) * 8, *[seconds] * 3, *[rest] * 3, mode, 1, *self._owner)

    def _look_up(self, parent: int, pid: int, body: bytes) -> bytes:
        """The kernel keeps only directories and what is not logged, so that each item's test for a file is."""
        directory, name = self._nodes[parent][0], os.fsdecode(body[:-1])
        if name.startswith(_IMPORTING):
            self._importing[pid] = directory
            raise _failure(errno.ENOENT)
        path, listing = os.path.join(directory, name), self.known.get(("listing", directory))
        entry = listing.get(name) if isinstance(listing, dict) else None
        if entry is None or entry[1] < 0:
            entry = self._answer("entry", path, pid, tuple)
        if not entry and not self._is_logged(path):
            return struct.pack("=QQQ", 0, 0, _FOREVER_S).ljust(40 + _ATTRIBUTES.size, b"\0")
        if not entry:
            self._log(pid, path, "")
            raise _failure(errno.ENOENT)
        if not (is_directory := stat.S_ISDIR(entry[0])):
            self._log(pid, path, f"{entry[1]}:{entry[2]}")
        if (node := self._numbers.setdefault(path, len(self._nodes))) == len(self._nodes):
            self._nodes.append((path, entry))
        is_kept = is_directory or not self._is_logged(path)
        return struct.pack("=QQQQ8x", node, 0, _FOREVER_S * is_kept, _FOREVER_S) + self._attributes(node)

    def _open(self, node: int, pid: int, body: bytes) -> bytes:
        # An overlay reads with O_NOATIME. Without that, it only wants the attributes of a file that is replaced.
        if not struct.unpack_from("=I", body)[0] & os.O_NOATIME:
            return struct.pack("=QI4x", os.open("store", os.O_RDONLY), _KEEP_CACHE)
        digest = self._answer("content", path := self._nodes[node][0], pid, str)
        try:
            file = os.open(f"store/{digest}", os.O_RDONLY)
        except FileNotFoundError:  # the agent has freed its space
            del self.known["content", path]
            raise _Unknown(("content", path)) from None
        self._log(pid, path, digest)
        return struct.pack("=QI4x", file, _KEEP_CACHE)

    def _release(self, _: int, __: int, body: bytes) -> bytes:
        os.close(struct.unpack_from("=Q", body)[0])
        return b""

    def _list(self, node: int, pid: int, body: bytes) -> bytes:
        if (path := self._nodes[node][0]) not in self._listed:
            dots = dict.fromkeys((".", ".."), self._nodes[node][1])
            self._listed[path] = list((dots | self._answer("listing", path, pid, dict)).items())
        offset, size = struct.unpack_from("=QQI", body)[1:]
        if not offset and self._importing.pop(pid, None) != path:
            self._log(pid, path, "*")
        return self._page(path, offset, size)

    def _encoded_page(self, path: str, offset: int, size: int) -> bytes:
        listed, found = self._listed[path], bytearray()
        for at in range(offset, len(listed)):
            name = os.fsencode(listed[at][0])
            record = _DIRECTORY_ENTRY.pack(_NO_INODE, at + 1, len(name), listed[at][1][0] >> 12) + name
            if len(found) + len(record := record + bytes(-len(record) % 8)) > size:
                break
            found += record
        return bytes(found)


class _Server:
    def __init__(self, device: int, listener: socket.socket, files: _Files) -> None:
        self._device, self._listener, self._files = device, listener, files
        self._agent: socket.socket | None = None
        self._received = bytearray()
        self._waiting: dict[Question, list[bytes]] = {}

    def run(self) -> None:
        while True:
            poll = select.poll()
            for source in (self._listener, self._agent or self._listener, self._device):
                poll.register(source, select.POLLIN)
            ready = dict(poll.poll(_CHECK_MS))
            if self._agent and self._agent.fileno() in ready:  # first, so that a slot is known before its requests
                self._receive()
            elif self._listener.fileno() in ready:
                self._agent, self._received = self._listener.accept()[0], bytearray()
                for question in self._waiting:
                    self._ask(question)
            elif ready:
                self._read_request()
            elif os.path.exists("agent"):
                self._end_killed()
            else:
                return

    def _read_request(self) -> None:
        try:
            request = os.read(self._device, 2**14)
        except BlockingIOError, FileNotFoundError:  # its process has given up
            return
        self._handle(request)

    def _handle(self, request: bytes) -> None:
        _, code, unique, node, _, _, pid = _REQUEST.unpack_from(request)
        body, handler = request[_REQUEST.size :], self._files.handlers.get(code)
        if code == _INTERRUPT:
            self._end_killed()
        elif code == _INIT:
            limits = 16, 12, 4096, 1, _READ_PAGES
            self._reply(unique, 0, struct.pack("=IIIIHHIIH34x", 7, 31, _READ_PAGES * 4096, _FEATURES, *limits))
        elif handler is None:
            if code not in _FORGETS:
                self._reply(unique, 0 if code == _DESTROY else errno.ENOSYS)
        else:
            try:
                self._reply(unique, 0, handler(node, pid, body))
            except OSError as error:
                self._reply(unique, error.errno or errno.EIO)
            except _Unknown as unknown:
                if (question := unknown.args[0]) not in self._waiting or question[0] == STOP:  # of the slot's next item
                    self._ask(question)
                self._waiting.setdefault(question, []).append(request)

    def _end_killed(self) -> None:
        """Ends the waits of processes that are being killed, which could not die otherwise. Other signals interrupt
        none, because programs do not expect that of a local disk."""
        for requests in self._waiting.values():
            for request in [waiting for waiting in requests if _is_killed(_REQUEST.unpack_from(waiting)[6])]:
                requests.remove(request)
                self._reply(_REQUEST.unpack_from(request)[2], errno.EINTR)
        self._waiting = {question: requests for question, requests in self._waiting.items() if requests}

    def _reply(self, unique: int, error: int, data: bytes = b"") -> None:
        try:
            os.writev(self._device, [_REPLY.pack(_REPLY.size + len(data), -error, unique), data])
        except FileNotFoundError:
            return

    def _ask(self, question: Question) -> None:
        try:
            if self._agent is not None:
                self._agent.sendall(framed(question))
        except OSError:  # the next agent is asked again
            self._agent = None

    def _receive(self) -> None:
        assert self._agent is not None
        try:
            data = self._agent.recv(2**20)
        except OSError:
            data = b""
        self._received += data
        self._agent = self._agent if data else None
        for kind, path, answer, refusal in unframed(self._received):
            if kind == "slots":
                self._files.slots = answer
                continue
            if refusal is None:
                self._files.known[kind, path] = answer
            else:  # only for those that wait, as the client may allow it later
                self._files.refusals[kind, path] = refusal
            for request in self._waiting.pop((kind, path), ()):
                self._handle(request)
            self._files.refusals.clear()


def framed(message: tuple[object, ...]) -> bytes:
    return len(data := marshal.dumps(message)).to_bytes(4) + data  # type: ignore[arg-type]


def unframed(received: bytearray) -> Iterator[tuple]:  # type: ignore[type-arg]
    """Takes the whole messages from the start of the buffer."""
    while len(received) >= (end := 4 + int.from_bytes(received[:4])):
        message = marshal.loads(received[4:end])  # noqa: S302 - both ends are the agent's
        del received[:end]
        yield message


def main() -> None:
    """Mounts and listens, and leaves a child that serves."""
    mount = ctypes.CDLL(None, use_errno=True).mount
    os.unshare(os.CLONE_NEWNS)
    device = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK)
    options = f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions".encode()
    if mount(None, b"/", None, _SLAVE_TREE, None) or mount(b"view", b"lower", b"fuse", _READ_ONLY_NO_DEVICES, options):
        raise _failure(ctypes.get_errno())
    listener = socket.socket(socket.AF_UNIX)
    if os.fork():
        return
    os.setsid()
    listener.bind("agent")
    listener.listen()
    resource.setrlimit(resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE)[1:] * 2)
    for descriptor in (0, 1, 2):  # the agent waits for their end
        os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
    _Server(device, listener, _Files(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:])).run()


if __name__ == "__main__":
    main()

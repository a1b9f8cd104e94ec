"""Performs system calls on behalf of a confined program (seccomp_unotify(2)), where an agent without root has no
namespaces to offer. It runs outside the sandbox, in the shim or in the launcher of an exec.

The launch record selects what it does:

    shm        a directory that stands in for /dev/shm, for POSIX semaphores and shared memory
    tmp        the directory for tmpfile(3), which ignores TMPDIR
    sockets    directories below which the program may connect to Unix sockets; all others are refused
    loopback   `ADDRESS:BELOW:OFFSET`: listeners move to this address, and ports below BELOW rise by OFFSET
    lookups    a pipe that gets each path that the program looks up, unless it begins as one in `unreported`
    connected  the path that the pipe gets for a TCP connection, followed by the port if that is one of localhost
    views      how those paths begin whose file may be still to come; a call for one waits for its id in `answers`

Arguments are copied once, and the broker acts on its copy, because another thread may change the program's memory. A
call is passed on to the kernel only where Landlock checks it too, or under proot, which is no sandbox anyway.
"""

import _socket
import _thread
import ctypes
import errno
import fcntl
import os
import select
import stat
import struct

from records import Record, one

_libc = ctypes.CDLL(None, use_errno=True)

_RECEIVE, _SEND, _ID_VALID, _ADD_FD = 0xC0502100, 0xC0182101, 0x40082102, 0x40182103
_NOTIFICATION = struct.Struct("=QIIiIQ6Q")
_CONTINUE = 1
_SET_MODE_FILTER, _NEW_LISTENER, _WAIT_KILLABLE = 1, 8, 32
_PIDFD_OPEN, _PIDFD_GETFD = 434, 438  # on every architecture
_SO_BINDTODEVICE = 25
_SHM = b"/dev/shm/"
_PATH_BYTES_MAX = len(_SHM) + 256
_ADDRESS_BYTES_MAX = 128
_WAITING_MAX = 256  # connections that block, each in a thread
_MAPPED = bytes(10) + b"\xff\xff"  # the prefix of an IPv4 address in IPv6
_ANY4, _ANY6, _LOCAL4, _LOCAL6 = bytes(4), bytes(16), b"\x7f\0\0\1", bytes(15) + b"\1"


class Filter(ctypes.Structure):
    """Mirrors the kernel's `struct sock_fprog`."""

    _fields_ = [("length", ctypes.c_ushort), ("code", ctypes.c_char_p)]


def _checked(result: int) -> int:
    """Returns a C call's result, or raises OSError with errno if it is negative."""
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def subscribe(record: Record, channel: _socket.socket) -> None:
    """In the program's process: installs the record's filter, and sends its listener to `serve`. Raises OSError."""
    code = bytes.fromhex(one(record, "broker_filter"))
    call, program = int(one(record, "broker_seccomp")), ctypes.byref(Filter(len(code) // 8, code))
    # Before Linux 5.19, a signal can make the program repeat a call that the broker has made.
    listener = _libc.syscall(call, _SET_MODE_FILTER, _NEW_LISTENER | _WAIT_KILLABLE, program)
    if listener < 0:
        listener = _checked(_libc.syscall(call, _SET_MODE_FILTER, _NEW_LISTENER, program))
    channel.sendmsg([b"."], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, struct.pack("i", listener))])
    os.close(listener)
    channel.close()


def serve(record: Record, channel: _socket.socket) -> None:
    """Answers in a thread until the program and its descendants have exited. No effect if it never subscribed."""
    _, rights, _, _ = channel.recvmsg(1, _socket.CMSG_SPACE(4))
    channel.close()
    for _, _, data in rights:
        _thread.start_new_thread(_Broker(record, struct.unpack("i", data[:4])[0]).run, ())


def descriptor_of(pid: int, number: int) -> int:
    """Returns a duplicate of another process's descriptor. Raises OSError."""
    process = _checked(_libc.syscall(_PIDFD_OPEN, pid, 0))
    try:
        return _checked(_libc.syscall(_PIDFD_GETFD, process, number, 0))
    finally:
        os.close(process)


class _Call:
    """Describes one intercepted call. Its methods raise OSError."""

    def __init__(self, listener: int, notification: bytearray) -> None:
        self._listener = listener
        self.id, self.thread, _, self.number, _, _, *self.arguments = _NOTIFICATION.unpack(notification)

    def integer(self, at: int) -> int:
        """Returns argument number `at` as a C int."""
        return ctypes.c_int(self.arguments[at]).value

    def memory(self, at: int, size: int) -> bytes:
        """Reads up to `size` bytes of the caller's memory, at the address in argument `at`."""
        file = os.open(f"/proc/{self.thread}/mem", os.O_RDONLY | os.O_CLOEXEC)
        try:
            data = os.pread(file, size, self.arguments[at] & (2**56 - 1))  # arm64 may tag the top byte
        finally:
            os.close(file)
        self._check_waiting()
        return data

    def path(self, at: int, size_max: int = _PATH_BYTES_MAX) -> bytes:
        """Reads the path in argument `at`; empty if it is unreadable, or too long to concern the broker."""
        try:
            text, end, _ = self.memory(at, size_max).partition(b"\0")
        except OSError:
            return b""
        return text if end else b""

    def socket(self) -> _socket.socket:
        """Returns a duplicate of the caller's socket in the first argument."""
        with open(f"/proc/{self.thread}/status", "rb") as file:
            pid = int(file.read().partition(b"\nTgid:")[2].split()[0])
        descriptor = descriptor_of(pid, self.integer(0))
        try:
            self._check_waiting()
            return _socket.socket(fileno=descriptor)
        except OSError:
            os.close(descriptor)
            raise

    def address(self) -> bytes:
        """Reads the socket address that the second and third arguments give."""
        if not 2 <= self.integer(2) <= _ADDRESS_BYTES_MAX:
            raise OSError(errno.EINVAL, "bad length")
        return self.memory(1, self.integer(2))

    def give(self, descriptor: int, *, flags: int) -> int:
        """Moves a descriptor into the program, and returns its number there."""
        try:
            request = bytearray(struct.pack("=QIIII", self.id, 0, descriptor, 0, flags & os.O_CLOEXEC))
            return int(fcntl.ioctl(self._listener, _ADD_FD, request))
        finally:
            os.close(descriptor)

    def answer(self, result: int | None) -> None:
        """Completes the call with a return value or a negative error number. With None, the kernel makes the call
        itself."""
        value = result or 0
        response = struct.pack("=QqiI", self.id, max(value, 0), min(value, 0), _CONTINUE if result is None else 0)
        try:
            fcntl.ioctl(self._listener, _SEND, response)
        except OSError:  # the caller was killed
            return

    def _check_waiting(self) -> None:
        """Raises OSError unless the caller still waits for its answer; otherwise its thread id may have been reused."""
        fcntl.ioctl(self._listener, _ID_VALID, struct.pack("=Q", self.id))


class _Broker:
    def __init__(self, record: Record, listener: int) -> None:
        self._listener = listener
        self._names = {int(n): name for name, _, n in (item.partition(":") for item in record.get("broker_call", []))}
        self._shm, self._tmp = os.fsencode(one(record, "shm")), one(record, "tmp")
        self._sockets = tuple(os.path.realpath(path) + "/" for path in record.get("sockets", []))
        address, below, offset = one(record, "loopback", ":0:0").split(":")
        self._loopback = _socket.inet_aton(address) if address else b""
        self._below, self._offset = int(below), int(offset)
        self._waiting: set[int] = set()
        self._lookups = {int(n): int(at) for n, _, at in (c.partition(":") for c in record.get("lookup_call", []))}
        self._unreported = tuple(map(os.fsencode, record.get("unreported", [])))
        self._need_content, self._views = (
            set(map(int, record.get("content_call", []))),
            os.fsencode(one(record, "views")),
        )
        self._answers = _open_pipe(one(record, "answers")) if self._lookups else -1
        self._pipe = _open_pipe(one(record, "lookups")) if self._answers >= 0 else -1
        self._connect_call = int(one(record, "connect_call", "-1"))
        self._connected = os.fsencode(one(record, "connected"))
        self._held: dict[int, _Call] = {}

    def run(self) -> None:
        """Answers the program's intercepted system calls until the notification descriptor closes."""
        poller = select.poll()
        poller.register(self._listener, select.POLLIN)
        if self._pipe >= 0:
            poller.register(self._answers, select.POLLIN)
        while (ready := dict(poller.poll())).get(self._listener, select.POLLIN) & select.POLLIN:
            if self._answers in ready:
                self._release()
            if self._listener not in ready:
                continue
            notification = bytearray(_NOTIFICATION.size)
            try:
                fcntl.ioctl(self._listener, _RECEIVE, notification)
            except OSError:  # the caller was interrupted
                continue
            call = _Call(self._listener, notification)
            if call.number == self._connect_call:
                self._report_connection(call)
            if call.number in self._lookups and self._report(call, self._lookups[call.number]):
                self._held[call.id] = call
            else:
                self._handle(call)

    def _handle(self, call: _Call) -> None:
        try:
            if call.number not in self._names:
                call.answer(None)
            elif self._names[call.number] == "connect":
                self._connect(call)
            else:
                call.answer(self._perform(self._names[call.number], call))
        except OSError as error:
            call.answer(-(error.errno or errno.EIO))
        except ValueError, IndexError, OverflowError, RuntimeError, MemoryError:  # it must outlive any one call
            call.answer(-errno.EINVAL)

    def _release(self) -> None:
        """Lets the held calls go on that the agent names. A new agent names all, with 0."""
        for word in os.read(self._answers, 2**16).split():
            for number in [number for number in self._held if word in (b"0", b"%d" % number)]:
                self._handle(self._held.pop(number))

    def _report(self, call: _Call, at: int) -> bool:
        """Writes `ID NEEDS_CONTENT PATH` for the path in that argument to the pipe, and waits while that is full.
        Returns whether the call has to wait; otherwise its id is 0."""
        try:
            if not (path := call.path(at, select.PIPE_BUF)) or path.startswith(self._unreported):
                return False
            if not path.startswith(b"/"):
                start = b"fd/%d" % call.integer(0) if at and call.integer(0) >= 0 else b"cwd"
                path = os.readlink(b"/proc/%d/%s" % (call.thread, start)) + b"/" + path
            if (path := os.path.normpath(path)).startswith(self._unreported):
                return False
            needs_content = call.number in self._need_content
            waits = path.startswith(self._views) and (needs_content or not os.path.exists(path))
            os.write(self._pipe, b"%d %d %s\0" % (call.id if waits else 0, needs_content, path))
        except OSError, ValueError, OverflowError:  # the call itself fails for a bad descriptor or address
            return False
        return waits

    def _report_connection(self, call: _Call) -> None:
        try:
            address, socket = call.address(), call.socket()
            try:
                end = _internet(socket, address) if socket.type == _socket.SOCK_STREAM else None
            finally:
                socket.close()
            if end is not None:
                host, port = end
                is_local = host in (_ANY4, _ANY6, _LOCAL6) or (len(host) == 4 and host[0] == 127)
                os.write(self._pipe, b"0 0 %s%s\0" % (self._connected, b"%d" % port if is_local else b""))
        except OSError, ValueError, OverflowError:  # the call itself fails for a bad descriptor or address
            return

    def _perform(self, name: str, call: _Call) -> int | None:
        """Performs a call other than connect, and returns its result; None leaves it to the kernel."""
        if name in ("bind", "listen"):
            socket = call.socket()
            try:
                if name == "bind":
                    return self._bind(socket, call.address())
                self._listen(socket)
                return None
            finally:
                socket.close()
        at = int(name.endswith("at"))  # these take a directory before each path
        path = call.path(at)
        if name.startswith("open"):
            return self._open(call, path, flags=call.integer(at + 1), mode=call.integer(at + 2) & 0o666)
        if not (own := self._in_shm(path)):
            return None
        if name.startswith("unlink"):
            os.unlink(own)
        elif target := self._in_shm(call.path(2 * at + 1)):
            os.link(own, target)
        else:
            return -errno.EXDEV
        return 0

    def _in_shm(self, path: bytes) -> bytes:
        """Returns the stand-in of a file directly in /dev/shm; empty for any other path."""
        name = path.removeprefix(_SHM)
        return b"" if name == path or b"/" in name or name in (b"", b".", b"..") else self._shm + b"/" + name

    def _open(self, call: _Call, path: bytes, *, flags: int, mode: int) -> int | None:
        """Opens the stand-in of a /dev/shm file or of an unnamed file in /tmp for the caller; None for other paths."""
        if flags & os.O_TMPFILE == os.O_TMPFILE:
            if path != b"/tmp":
                return None
            return call.give(os.open(self._tmp, flags, mode), flags=flags)
        if not (own := self._in_shm(path)):
            return None
        return call.give(os.open(own, flags | os.O_NOFOLLOW, mode), flags=flags)

    def _bind(self, socket: _socket.socket, address: bytes) -> int | None:
        """Binds the socket to the replica's loopback address instead, and returns 0; None leaves the call to the
        kernel."""
        if not (end := _internet(socket, address)) or not end[1]:
            return None  # without a port it may be a client, which must reach the network
        host, port = end
        local = host == _LOCAL6 or (len(host) == 4 and host[0] == 127)
        if local and port >= self._below:
            return None
        if socket.family == _socket.AF_INET6 and socket.getsockopt(_socket.IPPROTO_IPV6, _socket.IPV6_V6ONLY):
            socket.bind(("::1", 0))  # the twin of an IPv4 listener: IPv6 has only one loopback address
            return 0
        own = self._own(socket, port)
        return _checked(_libc.bind(socket.fileno(), own, len(own)))

    def _listen(self, socket: _socket.socket) -> None:
        """Keeps a listener on a port of the kernel's choice off the network."""
        if socket.family in (_socket.AF_INET, _socket.AF_INET6):
            host = socket.getsockname()[0]
            local = host.removeprefix("::ffff:").startswith("127.") or host == "::1"
            if not local and socket.getsockopt(_socket.SOL_SOCKET, _SO_BINDTODEVICE, 16) != b"lo\0":
                socket.setsockopt(_socket.SOL_SOCKET, _SO_BINDTODEVICE, b"lo")

    def _own(self, socket: _socket.socket, port: int) -> bytes:
        """Returns the socket address that stands for a port of the replica."""
        start = struct.pack("=H", socket.family) + (port + self._offset if port < self._below else port).to_bytes(2)
        if socket.family == _socket.AF_INET:
            return start + self._loopback + bytes(8)
        return start + bytes(4) + _MAPPED + self._loopback + bytes(4)

    def _is_bound(self, kind: int, port: int) -> bool:
        """Returns whether the port is in use on the replica's address, by trying to bind it."""
        trial = _socket.socket(_socket.AF_INET, kind)
        try:
            trial.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, kind == _socket.SOCK_STREAM)
            own = self._own(trial, port)
            return bool(_libc.bind(trial.fileno(), own, len(own)) < 0 and ctypes.get_errno() == errno.EADDRINUSE)
        finally:
            trial.close()

    def _connect(self, call: _Call) -> None:
        """Answers a connect call: allows only the replica's own Unix sockets, and redirects its local ports."""
        address, socket = call.address(), call.socket()
        held = [socket.fileno()]
        try:
            if socket.family == _socket.AF_UNIX:
                held.append(self._unix_socket(call, address))
                address = address[:2] + b"/proc/self/fd/%d\0" % held[-1]
            elif self._loopback:
                host, port = _internet(socket, address) or (b"", 0)
                is_local = host in (_ANY4, _ANY6, _LOCAL4, _LOCAL6, self._loopback)
                if not (port and is_local and self._is_bound(socket.type, port)):
                    return call.answer(None)
                address = self._own(socket, port)
            if not os.get_blocking(held[0]):
                return call.answer(_connected(held[0], address))
            if len(self._waiting) >= _WAITING_MAX:
                return call.answer(-errno.EAGAIN)
            self._waiting.add(call.id)
            _thread.start_new_thread(self._connect_blocking, (call, address, held))
            held = []
            return None
        finally:
            socket.detach()
            for descriptor in held:
                os.close(descriptor)

    def _connect_blocking(self, call: _Call, address: bytes, held: list[int]) -> None:
        """Connects the socket, closes the held descriptors, and answers the intercepted call."""
        result = _connected(held[0], address)
        for descriptor in held:
            os.close(descriptor)
        self._waiting.discard(call.id)
        call.answer(result)

    def _unix_socket(self, call: _Call, address: bytes) -> int:
        """Opens the socket's file, so that the checked one is the one connected to. Session services (D-Bus, container
        engines) listen on other sockets, and fully trust the agent's user."""
        if path := address[2:].partition(b"\0")[0]:  # an abstract socket has none
            found = os.open(os.path.join(b"/proc/%d/cwd" % call.thread, path), os.O_PATH | os.O_CLOEXEC)
            if os.readlink(f"/proc/self/fd/{found}").startswith(self._sockets):
                return found
            os.close(found)
        raise OSError(errno.EACCES, "not a socket of the replica")


def _open_pipe(path: str) -> int:
    """Makes and opens a pipe, for both ends. Returns -1 if the replica has put something else there."""
    try:
        if not os.path.lexists(path):
            os.mkfifo(path, 0o600)
        return os.open(path, os.O_RDWR | os.O_NOFOLLOW) if stat.S_ISFIFO(os.lstat(path).st_mode) else -1
    except OSError:
        return -1


def _connected(descriptor: int, address: bytes) -> int:
    """Connects the socket, and returns 0 or a negative error number."""
    return 0 if _libc.connect(descriptor, address, len(address)) == 0 else -ctypes.get_errno()


def _internet(socket: _socket.socket, address: bytes) -> tuple[bytes, int] | None:
    """Returns the host and port of a socket address; None for families other than IPv4 and IPv6."""
    if socket.family not in (_socket.AF_INET, _socket.AF_INET6):
        return None
    host = address[4:8] if socket.family == _socket.AF_INET else address[8:24].removeprefix(_MAPPED)
    return host, int.from_bytes(address[2:4])

"""Implements the local side of `cp`: packs and unpacks the tar archive, and streams it in chunks over one call."""

import contextlib
import os
import queue
import sys
import threading
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from cloudless.aio.flow import Receipts, Window
from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.archive.packing import Packer
from cloudless.archive.report import Report
from cloudless.archive.tarstream import BadArchive, last_name
from cloudless.archive.unpacking import Unpacker
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.commands.cp import by_path
from cloudless.ctl.output import table
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.replica import lookup
from cloudless.ctl.resources.volume import wait as volume_wait
from cloudless.ctl.resources.volume.resource import VOLUME
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound, Unavailable
from cloudless.host import portable

if TYPE_CHECKING:
    from cloudless.api.v1 import session_pb2

FRAME_BYTES: Final = 256 * 1024
STREAM: Final = "-"
_MODE: Final = 0o777  # mask for downloaded files: no setuid
_EXIT_INCOMPLETE: Final = 1
_LAST_READ_S: Final = 2.0
_CREATION_MS: Final = 60_000

Place = tuple[str, str]  # replica or volume, and the path in it


def remote(text: str) -> Place | None:
    """Parses `REPLICA:PATH` into (replica, path); None for a local path. A slash before the colon makes it local, as in
    `./a:b`, except in `TYPE/NAME`."""
    word, colon, path = text.partition(":")
    if not colon or not word or word.startswith((".", "/", "~")) or word.count("/") > 1 or os.path.splitdrive(text)[0]:
        return None
    if not path:
        raise usage(f"{text!r} has no path", "write REPLICA:PATH, as in web-1:/etc/hosts")
    return word, path


def volume_name(word: str) -> str:
    """Returns the NAME of `volume/NAME`, or an empty string for any other word."""
    kind, _, name = word.partition("/")
    return name if kind.lower() in (VOLUME.singular, VOLUME.plural, *VOLUME.short) else ""


def snapshot_name(word: str) -> str:
    """Returns the NAME of `snapshot/NAME`, or an empty string for any other word."""
    kind, _, name = word.partition("/")
    return name if kind.lower().removesuffix("s") in ("snapshot", "volumesnapshot") else ""


def send_archive(app: App, pieces: Iterator[bytes], to: Place, *, contents: bool) -> int:
    """Unpacks a tar stream into a volume, with the archive's owners. Returns the exit code. Raises CloudlessError."""
    start = _start(app, to, "", "", upload=True, contents=contents)
    start.keep_owners = True
    with Progress(app) as line:
        report = CopyCall(app, start).send(pieces, _Meter(line, "sent").add)
    return _report_skipped(app, report.files, list(report.left_out), report.left_out_count)


def upload(
    app: App, source: str, to: Place, *, container: str = "", keep_owners: bool = False, namespace: str = ""
) -> int:
    """Copies a local path, or a tar stream from stdin, to a replica or a volume, and returns the exit code.

    `keep_owners` and `namespace` (empty: the app's) concern a volume. Raises CloudlessError.
    """
    with contextlib.ExitStack() as stack:
        meter = _Meter(stack.enter_context(Progress(app)), "sent")
        packer = Packer(owners=keep_owners)
        if source == STREAM:
            if sys.stdin.isatty():
                raise usage("cannot read a tar stream from a terminal")
            pieces, contents = _stdin(), True
        else:
            contents = os.path.basename(source.rstrip("/" + os.sep)) == "."
            pieces = _packed(stack, packer, source, contents=contents)
            meter.total = _size(Path(source))
        start = _start(app, to, container, namespace, upload=True, contents=contents)
        start.keep_owners = bool(start.volume) and (keep_owners or source == STREAM)
        report = CopyCall(app, start).send(pieces, meter.add)
    return _report_skipped(app, report.files, [*packer.report.left_out, *report.left_out],
                 packer.report.left_out_count + report.left_out_count)  # fmt: skip


def download(app: App, source: Place, to: str, *, container: str) -> int:
    """Copies a path of a replica or a volume to this machine, and returns the exit code. Raises CloudlessError."""

    def call(sink: Callable[[bytes], Any], on_bytes: Callable[[int], None]) -> Any:
        """Runs the download call, passes its chunks to `sink`, and returns its report."""
        start = _start(app, source, container, "", upload=False, contents=not last_name(source[1]))
        start.keep_owners = bool(start.volume) and to == STREAM
        return CopyCall(app, start).receive(sink, on_bytes)

    return receive(app, source[1], to, call)


def receive(app: App, path: str, to: str, call: Callable[[Callable[[bytes], Any], Callable[[int], None]], Any]) -> int:
    """Writes the archive of `path`, which `call` delivers like `CopyCall.receive`. Returns the exit code."""
    name = last_name(path)
    contents = not name
    with contextlib.ExitStack() as stack:
        meter = _Meter(stack.enter_context(Progress(app)), "received")
        if to == STREAM:
            if sys.stdout.isatty():
                raise usage("cannot write a tar stream to a terminal", "redirect stdout, or pipe it into `tar t`")
            sink: Callable[[bytes], Any] = sys.stdout.buffer.write
            finish: Callable[[], Report] = Report
        else:
            if contents:
                _refuse_home(app, path, to)
            base, rename = _destination(to, contents=contents)
            unpacker: Unpacker | by_path.Unpacker
            if isinstance(base, int):
                stack.callback(os.close, base)
                unpacker = Unpacker(base, rename=rename, only=name, mode_mask=_MODE, inward=True)
            else:
                unpacker = by_path.Unpacker(base, rename=rename, only=name)
            stack.callback(unpacker.abandon)
            sink, finish = unpacker.feed, unpacker.finish
        try:
            report = call(sink, meter.add)
            own = finish()
        except BadArchive as error:
            raise FailedPrecondition(f"cannot unpack the archive from the node: {error}", reason="BadArchive") from None
        except BrokenPipeError:
            raise
        except OSError as error:
            raise FailedPrecondition(f"{to}: {error.strerror}", reason="CannotWrite") from None
        if to == STREAM:
            sys.stdout.buffer.flush()
    files = report.files if to == STREAM else own.files
    return _report_skipped(app, files, [*report.left_out, *own.left_out], report.left_out_count + own.left_out_count)


def query(app: App, start: Any) -> Any | None:
    """Sends a copy request that transfers no archive, and returns the node's report. Raises CloudlessError.

    Returns None if the node's agent is too old to know the request and downloads `start.path` instead.
    """
    try:
        with contextlib.closing(_answers(app, start)) as messages:
            for message in messages:
                if message.WhichOneof("message") != "started":
                    return message.report if message.HasField("report") else None
    except NotFound as error:
        if error.reason != "PathNotFound":
            raise
        return None
    raise Unavailable("the copy ended without a result", reason="CopyInterrupted")


def _answers(app: App, start: control_pb2.CopyStart) -> Generator[control_pb2.CopyResponse]:
    """Yields the responses to a download, without acknowledging them."""
    outgoing: queue.SimpleQueue[Any] = queue.SimpleQueue()
    outgoing.put(control_pb2.CopyRequest(start=start))
    messages, cancel = rpc.Copy(app.client, iter(outgoing.get, None))
    try:
        yield from messages
    finally:
        outgoing.put(None)
        cancel()


def _start(
    app: App, place: Place, container: str, namespace: str, *, upload: bool, contents: bool
) -> control_pb2.CopyStart:
    """Returns the CopyStart message for a place, after finding its replica or waiting for its volume's creation."""
    word, path = place
    start = control_pb2.CopyStart(container=container, path=path, upload=upload, contents=contents)
    if name := volume_name(word):
        if container:
            raise usage("a volume has no containers", "leave out --container")
        start.namespace, start.volume = namespace or app.namespace, name
        volume_wait.created(app, start.namespace, name, timeout_ms=_CREATION_MS)
    else:
        replica = lookup.one(app, word, verb="cp")
        start.namespace, start.replica_id = replica.namespace, replica.id
    return start


@dataclass(frozen=True)
class CopyCall:
    """Runs the RPC of one copy. Only a few packed chunks are buffered at a time."""

    _app: App
    _start: Any

    def send(self, pieces: Iterator[bytes], on_bytes: Callable[[int], None]) -> session_pb2.CopyReport:
        """Uploads the pieces and returns the node's report. `on_bytes` is called with each count of acknowledged bytes.
        Errors from packing are raised here."""
        over, failure, reading = threading.Event(), queue.SimpleQueue[BaseException](), threading.Lock()
        frames, window = _framed(pieces), Window()

        def following() -> bytes | None:
            """Returns the next frame once the window has room for it, or None at the end or after the call has
            ended."""
            with reading:
                frame = None if over.is_set() else next(frames, None)
            return frame if frame is None or window.take(len(frame)) else None

        def requests() -> Iterator[control_pb2.CopyRequest]:
            """Yields the upload's requests. gRPC consumes them on a thread of its own."""
            yield control_pb2.CopyRequest(start=self._start)
            try:
                while (frame := following()) is not None:
                    yield control_pb2.CopyRequest(data=frame)
                if over.is_set():
                    return
            except (OSError, BadArchive) as error:
                failure.put(error)
                return  # omit `data_end`, so that the node treats the upload as incomplete
            yield control_pb2.CopyRequest(data_end=True)

        report = None
        messages, cancel = rpc.Copy(self._app.client, requests())
        try:
            for message in messages:
                kind = message.WhichOneof("message")
                if kind == "report":
                    report = message.report
                elif kind == "received_bytes":
                    on_bytes(window.acknowledge(message.received_bytes))
        except CloudlessError as error:
            if not failure.empty():
                raise _cannot_read_error(failure.get()) from None
            raise self._interrupted(error) from None
        finally:
            over.set()
            window.close()
            cancel()
            if reading.acquire(timeout=_LAST_READ_S):  # wait for the last read: the caller closes the source
                reading.release()
        return self._require_report(report)

    def receive(self, sink: Callable[[bytes], object], on_bytes: Callable[[int], None]) -> Any:
        """Passes all downloaded data to `sink`, then returns the node's report."""
        with contextlib.closing(self.received()) as pieces:
            while True:
                try:
                    data = next(pieces)
                except StopIteration as end:
                    return end.value
                sink(data)
                on_bytes(len(data))

    def received(self) -> Generator[bytes, None, session_pb2.CopyReport]:
        """Yields the downloaded data, and returns the node's report."""
        report = None
        whole = False
        outgoing: queue.SimpleQueue[Any] = queue.SimpleQueue()
        outgoing.put(control_pb2.CopyRequest(start=self._start))
        receipts = Receipts()
        messages, cancel = rpc.Copy(self._app.client, iter(outgoing.get, None))
        try:
            for message in messages:
                kind = message.WhichOneof("message")
                if kind == "data":
                    yield message.data
                    if total := receipts.add(len(message.data)):
                        outgoing.put(control_pb2.CopyRequest(received_bytes=total))
                elif kind == "data_end":
                    whole = True
                elif kind == "report":
                    report = message.report
        except CloudlessError as error:
            raise self._interrupted(error) from None
        finally:
            outgoing.put(None)
            cancel()
        return self._require_report(report if whole else None)

    def _require_report(self, report: session_pb2.CopyReport | None) -> session_pb2.CopyReport:
        """Returns the report, and raises Unavailable if the copy ended without one."""
        if report is None:
            raise Unavailable("the copy ended without a result", reason="CopyInterrupted")
        return report

    def _interrupted(self, error: CloudlessError) -> CloudlessError:
        """Turns the error of a broken stream into CopyInterrupted, and returns any other error unchanged."""
        if not isinstance(error, Unavailable) or error.reason not in ("StreamBroken", "ShuttingDown", "ChannelBroken"):
            return error
        return Unavailable(
            f"the copy was interrupted: {error.message}",
            reason="CopyInterrupted",
            remedy="run it again: copied files are complete, and the partial file was removed",
        )


class _Meter:
    """Shows progress in bytes. A `total` of 0 means that the size is not known."""

    def __init__(self, progress: Progress, verb: str) -> None:
        self.total = 0
        self._progress, self._verb, self._count = progress, verb, 0

    def add(self, count: int) -> None:
        """Adds the bytes to the count and updates the progress line."""
        self._count += count
        text = rough_bytes(self._count)
        if self.total:
            share = min(100, 100 * self._count // self.total)
            text += f" of {rough_bytes(self.total)} {self._verb} ({share} %)"
        else:
            text += f" {self._verb}"
        self._progress.show(text)


def note_left_out(app: App, report: Report) -> None:
    """Prints a warning for each entry that was not copied, and the number of unlisted ones."""
    for line in report.left_out:
        app.note(f"warning: not copied: {table.safe(line)}")  # names may contain newlines
    if report.left_out_count > len(report.left_out):
        app.note(f"warning: and {report.left_out_count - len(report.left_out)} more")


def _report_skipped(app: App, files: int, left_out: list[str], count: int) -> int:
    """Prints the entries that were not copied, and returns the exit code, which is 0 if there are none."""
    if not count:
        return 0
    note_left_out(app, Report(left_out=left_out, left_out_count=count))
    app.note(f"error: the copy is incomplete: {files} files were copied, {count} entries were not")
    return _EXIT_INCOMPLETE


def _framed(pieces: Iterator[bytes]) -> Iterator[bytes]:
    """Coalesces small pieces, so that many small files need few messages."""
    held = bytearray()
    for piece in pieces:
        held += piece
        if len(held) >= FRAME_BYTES:
            yield bytes(held)
            held.clear()
    if held:
        yield bytes(held)


def _stdin() -> Iterator[bytes]:
    """Yields standard input in chunks of bytes until it ends."""
    while data := sys.stdin.buffer.read(FRAME_BYTES):
        yield data


def _packed(stack: contextlib.ExitStack, packer: Packer, source: str, *, contents: bool) -> Iterator[bytes]:
    """Returns the tar stream of a local path, which stays open until `stack` closes."""
    try:
        name = os.path.basename(os.path.realpath(source, strict=not portable.POSIX)) or "root"
        if not portable.POSIX:
            return by_path.packed(source, name, packer.report, contents=contents)
        descriptor = os.open(source, os.O_RDONLY | os.O_NONBLOCK)
        stack.callback(os.close, descriptor)
        return packer.stream(descriptor, name, contents=contents)
    except FileNotFoundError:
        raise NotFound(f"{source} does not exist on this machine", reason="PathNotFound") from None
    except OSError as error:
        raise InvalidArgument(f"cannot read {source}: {error.strerror}", reason="BadPath") from None


def _size(path: Path) -> int:
    """Returns the size of a file, or 0 for a directory, whose size is unknown until it is read."""
    return path.stat().st_size if path.is_file() else 0


def _destination(to: str, *, contents: bool) -> tuple[int | str, str | None]:
    """Returns the open target directory, and the new name of the archive's top-level entry, if any."""
    path = Path(to)
    try:
        if path.is_dir():
            return _open_directory(path), None
        if contents or to.endswith(("/", os.sep)):
            path.mkdir(exist_ok=True)
            return _open_directory(path), None
        return _open_directory(path.parent), path.name
    except OSError as error:
        raise InvalidArgument(f"cannot write to {to}: {error.strerror}", reason="BadPath") from None


def _refuse_home(app: App, path: str, to: str) -> None:
    """Refuses to unpack directly into the home directory: the node chooses the file names, and some are executed there
    (`.profile`)."""
    home = app.environment.get(portable.HOME)
    with contextlib.suppress(OSError):
        if home and os.path.samefile(home, to):
            raise usage(
                f"{to} is your home directory, and files in {path} could overwrite your shell's startup files",
                "name a subdirectory, such as ~/copied",
            )


def _open_directory(path: Path) -> int | str:
    """Returns a descriptor of the directory, or on Windows its path."""
    return os.open(path, os.O_RDONLY | os.O_DIRECTORY) if portable.POSIX else os.path.realpath(path, strict=True)


def _cannot_read_error(error: BaseException) -> CloudlessError:
    return FailedPrecondition(
        f"cannot create the archive: {getattr(error, 'strerror', '') or error}", reason="CannotRead"
    )

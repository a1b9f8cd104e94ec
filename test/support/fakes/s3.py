"""An S3 bucket in memory: as the objects of a snapshot repository, and behind a small HTTP server on loopback."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Final
from urllib.parse import parse_qs, unquote, urlsplit
from xml.sax.saxutils import escape

from cloudless.errors import NotFound
from cloudless.s3.endpoint import S3Location

BUCKET, KEY_ID, SECRET_KEY = "backups", "test-key", "test-secret-key"
_PAGE: Final = 2  # so that every listing has several


class MemoryObjects:
    """`before` is called with the verb and the name of each request, and may raise."""

    def __init__(self) -> None:
        self.stored: dict[str, bytes] = {}
        self.read_bytes = self.written_bytes = 0
        self.before: Callable[[str, str], object] = lambda verb, name: None

    def put(self, name: str, data: bytes) -> None:
        self.before("put", name)
        self.stored[name] = data
        self.written_bytes += len(data)

    def get(self, name: str, *, bytes_max: int, offset: int | None = None) -> bytes:
        self.before("get", name)
        if name not in self.stored:
            raise NotFound(name, reason="NoSuchKey")
        data = self.stored[name][offset or 0 : (offset or 0) + bytes_max]
        self.read_bytes += len(data)
        return data

    def delete(self, name: str) -> None:
        self.before("delete", name)
        self.stored.pop(name, None)

    def sizes(self, prefix: str = "") -> dict[str, int]:
        self.before("list", prefix)
        return {name: len(data) for name, data in sorted(self.stored.items()) if name.startswith(prefix)}


@contextlib.contextmanager
def served(objects: MemoryObjects, *, locked: bool = False, page: int = _PAGE) -> Iterator[S3Location]:
    """It checks the access key ID, but no signature. An OSError from `objects.before` becomes status 503.
    `locked`: it refuses an upload without Content-MD5, as AWS documents for Object Lock. SeaweedFS does not."""
    parts: dict[str, bytes] = {}

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True  # otherwise each body waits 40 ms for the ACK of its headers

        def answer(self, body: bytes) -> tuple[int, bytes]:
            url = urlsplit(self.path)
            bucket, _, name = unquote(url.path)[1:].partition("/")
            query = {key: values[0] for key, values in parse_qs(url.query, keep_blank_values=True).items()}
            if f"Credential={KEY_ID}/" not in self.headers.get("Authorization", ""):
                return 403, _error("InvalidAccessKeyId")
            if bucket != BUCKET:
                return 404, _error("NoSuchBucket")
            digest = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
            if self.command == "PUT" and self.headers.get("Content-MD5", "" if locked else digest) != digest:
                return 400, _error("InvalidRequest")
            match self.command:
                case "GET" if "delimiter" in query:
                    return 200, _directories(objects.sizes(query["prefix"]), query["prefix"])
                case "GET" if not name:
                    return 200, _listing(objects.sizes(query["prefix"]), query.get("continuation-token", ""), page)
                case "GET":
                    first, _, last = self.headers.get("Range", f"bytes=0-{2**40}")[6:].partition("-")
                    data = objects.get(name, offset=int(first), bytes_max=int(last) - int(first) + 1)
                    return (416, _error("InvalidRange")) if int(first) and not data else (200, data)
                case "POST" if "uploads" in query:
                    parts[name] = b""
                    return 200, b"<Result><UploadId>1</UploadId></Result>"
                case "POST":
                    objects.put(name, parts.pop(name))
                    return 200, b"<Result></Result>"
                case "PUT" if "uploadId" in query:
                    parts[name] += body
                case "PUT":
                    objects.put(name, body)
                case "DELETE" if "uploadId" not in query:
                    objects.delete(name)
            return 200, b""

        def serve(self) -> None:
            try:
                status, body = self.answer(self.rfile.read(int(self.headers.get("Content-Length", 0))))
            except NotFound:
                status, body = 404, _error("NoSuchKey")
            except OSError:
                status, body = 503, _error("ServiceUnavailable")
            with contextlib.suppress(ConnectionError):
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.send_header("ETag", '"0"')
                self.end_headers()
                self.wfile.write(body)

        do_GET = do_PUT = do_POST = do_DELETE = serve  # noqa: N815

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            endpoint = f"http://127.0.0.1:{server.server_port}"
            yield S3Location(endpoint=endpoint, bucket=BUCKET, access_key_id=KEY_ID, secret_access_key=SECRET_KEY)
        finally:
            server.shutdown()


def _error(code: str) -> bytes:
    return f"<Error><Code>{code}</Code><Message>refused</Message></Error>".encode()


def _directories(sizes: dict[str, int], prefix: str) -> bytes:
    below = (name.removeprefix(prefix).partition("/") for name in sizes)
    names = sorted({escape(prefix + first) for first, slash, _ in below if slash})
    rows = "".join(f"<CommonPrefixes><Prefix>{name}/</Prefix></CommonPrefixes>" for name in names)
    return f"<ListBucketResult>{rows}</ListBucketResult>".encode()


def _listing(sizes: dict[str, int], after: str, page: int) -> bytes:
    names = [name for name in sizes if name > after]
    rows = [f"<Contents><Key>{escape(name)}</Key><Size>{sizes[name]}</Size></Contents>" for name in names[:page]]
    if len(names) > page:
        rows.append(f"<IsTruncated>true</IsTruncated><NextContinuationToken>{names[page - 1]}</NextContinuationToken>")
    return f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode()

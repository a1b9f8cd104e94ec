"""A web server for containers. Each request inserts a row through one permanent connection to PostgreSQL at `db`, and
is answered with the row's number and the client's address. It exits if the database is not up."""

import encodings.idna  # noqa: F401 (the image has only the imported modules)
import os
import signal
import socket
import struct
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Database:
    def __init__(self) -> None:
        self._stream, self._lock = socket.create_connection(("db", 5432)).makefile("rwb"), threading.Lock()
        self._exchange(b"", struct.pack("!HH", 3, 0) + b"user\0postgres\0\0")

    def query(self, sql: str) -> bytes:
        with self._lock:
            return self._exchange(b"Q", sql.encode() + b"\0")

    def _exchange(self, kind: bytes, body: bytes) -> bytes:
        self._stream.write(kind + struct.pack("!I", 4 + len(body)) + body)
        self._stream.flush()
        value = b""
        while kind != b"Z":
            kind, length = struct.unpack("!cI", self._stream.read(5))
            body = self._stream.read(length - 4)
            assert kind != b"E", body
            value = body[6:] if kind == b"D" else value
        return value


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        number = database.query("insert into visits default values returning id")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(number + b" " + self.client_address[0].encode())

    do_POST = do_GET  # noqa: N815


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    database = Database()
    database.query("set synchronous_commit = off; create table if not exists visits (id serial)")
    ThreadingHTTPServer.request_queue_size = 512
    ThreadingHTTPServer(("", 8080), Handler).serve_forever()

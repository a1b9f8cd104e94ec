"""An HTTP server on loopback that records pushed logs, and answers as the test tells it."""

from __future__ import annotations

import gzip
import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


@dataclass
class LogReceiver:
    port: int = 0
    answer: tuple[int, str, bytes] = (204, "text/plain", b"")  # status, content type, body
    requests: list[tuple[str, Any, bytes]] = field(default_factory=list)  # path, headers, decompressed body

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def loki_lines(self, **labels: str) -> list[str]:
        streams = (each for _, _, body in self.requests for each in json.loads(body)["streams"])
        return [text for each in streams if labels.items() <= each["stream"].items() for _, text in each["values"]]


@contextmanager
def log_receiver(tls: ssl.SSLContext | None = None) -> Iterator[LogReceiver]:
    receiver = LogReceiver()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = gzip.decompress(self.rfile.read(int(self.headers["Content-Length"])))
            receiver.requests.append((self.path, self.headers, body))
            status, content_type, answer = receiver.answer
            self.send_response(status)
            self.send_header("Content-Type", content_type)
            self.end_headers()
            self.wfile.write(answer)

        def log_message(self, *_: Any) -> None:
            """Keeps the test's output clean."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        receiver.port = server.server_port
        serving = threading.Thread(target=server.serve_forever, args=(0.01,))
        serving.start()
        try:
            yield receiver
        finally:
            server.shutdown()
            serving.join()

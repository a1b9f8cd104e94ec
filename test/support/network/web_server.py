"""An HTTP server that records its requests and answers as a test tells it."""

from __future__ import annotations

import json
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


@dataclass(frozen=True)
class Request:
    method: str
    target: str
    headers: Mapping[str, str]  # by names in lower case
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


@dataclass(frozen=True)
class Reply:
    """A body other than bytes is sent as JSON."""

    status: int = 200
    body: Any = b""
    headers: Mapping[str, str] = field(default_factory=dict)


@dataclass
class WebServer:
    """`routes` are by path. Any other path gets 200 without a body."""

    url: str = ""
    routes: dict[str, Reply | Callable[[Request], Reply]] = field(default_factory=dict)
    requests: list[Request] = field(default_factory=list)

    def to(self, path: str) -> list[Request]:
        return [each for each in self.requests if each.target.partition("?")[0] == path]


def completion(text: str, *, finish_reason: str = "stop") -> Reply:
    """A chat completion of 7 and 3 tokens."""
    choice = {"index": 0, "message": {"role": "assistant", "content": text}, "finish_reason": finish_reason}
    return Reply(body={"choices": [choice], "usage": {"prompt_tokens": 7, "completion_tokens": 3}})


@contextmanager
def web_server(host: str = "127.0.0.1", *, proxy_tls: ssl.SSLContext | None = None) -> Iterator[WebServer]:
    """With `proxy_tls` it is also an HTTPS proxy, which answers each request itself."""
    web = WebServer()

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            request = Request(self.command, self.path, {k.lower(): v for k, v in self.headers.items()}, body)
            web.requests.append(request)
            route = web.routes.get(self.path.partition("?")[0], Reply())
            reply = route if isinstance(route, Reply) else route(request)
            plain = isinstance(reply.body, bytes)
            data = reply.body if plain else json.dumps(reply.body).encode()
            headers = {"Content-Length": str(len(data))} | ({} if plain else {"Content-Type": "application/json"})
            with suppress(ConnectionError):
                self.send_response(reply.status)
                for name, value in (headers | dict(reply.headers)).items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(data)

        do_GET = do_POST = do_PUT = do_DELETE = answer  # noqa: N815

        def do_CONNECT(self) -> None:
            self.send_response(200 if proxy_tls else 501)
            self.end_headers()
            if proxy_tls is not None:
                with suppress(OSError), proxy_tls.wrap_socket(self.connection.dup(), server_side=True) as tunnel:
                    Handler(tunnel, self.client_address, self.server)

        def log_message(self, *_: Any) -> None:
            pass

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

        def server_bind(self) -> None:
            self.socket.bind(self.server_address)  # without the lookup of its own name

    with Server((host, 0), Handler) as server:
        web.url = f"http://{host}:{server.socket.getsockname()[1]}"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield web
        finally:
            server.shutdown()

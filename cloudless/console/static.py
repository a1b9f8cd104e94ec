"""Serves the built pages. They hold no data of the fabric, and include the login page, so they need no session."""

import asyncio
import gzip
from functools import cached_property
from pathlib import Path
from typing import Final

from aiohttp import web

from cloudless.console.guards import PAGE_HEADERS
from cloudless.errors import FailedPrecondition, NotFound

DIRECTORY: Final = Path(__file__).with_name("pages")
ASSETS: Final = "/assets/"  # their names change with their content
_INDEX: Final = "/index.html"
_TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".txt": "text/plain; charset=utf-8",
    ".json": "application/json",
    ".svg": "image/svg+xml",
    ".png": "image/png",
    ".woff2": "font/woff2",
}


class Pages:
    def __init__(self, directory: Path = DIRECTORY) -> None:
        self._directory = directory
        self._compressed: dict[str, asyncio.Task[bytes]] = {}

    @cached_property
    def files(self) -> dict[str, Path]:
        """Returns the files by URL path. A request's path is only ever looked up here, and never joined to a
        directory."""
        found = (path for path in self._directory.rglob("*") if path.is_file())
        return {"/" + path.relative_to(self._directory).as_posix(): path for path in found}

    async def serve(self, request: web.BaseRequest) -> web.Response:
        """Answers with a file, or else the index, whose script draws the page. Raises NotFound, FailedPrecondition."""
        name = request.path if request.path in self.files or request.path.startswith(ASSETS) else _INDEX
        if _INDEX not in self.files:
            raise FailedPrecondition(
                "this installation lacks the console's pages", reason="PagesMissing", remedy="run `make console`"
            )
        if name not in self.files:
            raise NotFound(f"there is no file {name[:200]}", reason="RouteUnknown", remedy="reload the page")
        headers = {
            **PAGE_HEADERS,
            "Content-Type": _TYPES.get(self.files[name].suffix, "application/octet-stream"),
            "Cache-Control": "max-age=31536000, immutable" if name.startswith(ASSETS) else "no-cache",
            "Vary": "Accept-Encoding",
        }
        if "gzip" not in request.headers.get("Accept-Encoding", ""):
            return web.Response(body=await asyncio.to_thread(self.files[name].read_bytes), headers=headers)
        if name not in self._compressed:  # only once, because unauthenticated clients can request it
            self._compressed[name] = asyncio.create_task(asyncio.to_thread(_compressed, self.files[name]))
        body = await asyncio.shield(self._compressed[name])
        return web.Response(body=body, headers={**headers, "Content-Encoding": "gzip"})


def _compressed(path: Path) -> bytes:
    return gzip.compress(path.read_bytes(), 6)

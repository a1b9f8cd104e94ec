"""Implements `console`, which serves the web console on loopback with the current context."""

import asyncio
import contextlib
import html
import os
import signal
import sys
import tempfile
import threading
import webbrowser
from collections.abc import Callable
from pathlib import Path
from typing import Annotated
from urllib.parse import quote

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.login.flows import has_display
from cloudless.errors import FailedPrecondition


@command("console")
def console(
    app: App,
    *,
    page: Annotated[str, typer.Argument(metavar="[PAGE]", show_default=False)] = "/",
    no_browser: Annotated[bool, typer.Option("--no-browser", help="Only print the URL.")] = False,
    port: Annotated[int, typer.Option("--port", min=0, max=65535, help="Local port; 0: any.")] = 0,
) -> None:
    """Open the web console in a browser.

    Serves the console on 127.0.0.1 with the permissions of the current context, until you press Ctrl-C. The first
    line of output is its URL, whose key logs in one browser within 15 minutes. Press Enter for another URL. PAGE is
    the path of the first page, as notifications name it.

    \b
    cloudlessctl console
    cloudlessctl console /apps/default/shop
    ssh -t -L 8080:127.0.0.1:8080 pi cloudlessctl console --no-browser --port 8080
    """
    path = path_of(page)
    user = rpc.WhoAmI(app.client, control_pb2.WhoAmIRequest()).actor
    with contextlib.ExitStack() as stack, contextlib.suppress(KeyboardInterrupt):
        opens = not no_browser and has_display(app)
        directory = Path(stack.enter_context(_private_directory())) if opens else None
        asyncio.run(_serve(app, user, port, path, directory))


def path_of(page: str) -> str:
    """Returns a console page as an escaped absolute URL path.

    The URL with this path carries a login key, so the path must not change its host or start its fragment.
    """
    if "://" in page:
        raise usage(f"{page!r} is not a page of the console", "give only its path, such as /problems")
    return "/" + quote(page.lstrip("/"), safe="/%?=&", errors="replace")


async def _serve(app: App, user: str, port: int, path: str, directory: Path | None) -> None:
    """Serves the console until it is cancelled, prints its login URL, and opens a browser if `directory` is given."""
    try:
        from cloudless.console.local import LocalHost, serving
    except ModuleNotFoundError as error:
        if error.name != "aiohttp":
            raise
        raise FailedPrecondition(
            "the console needs aiohttp, which is not installed",
            reason="ConsoleUnavailable",
            remedy=f"run: {sys.executable} -m pip install aiohttp",
        ) from None
    _log_to_stderr()
    timeout_ms = app.settings.request_timeout_ms
    context = app.context
    host = LocalHost(context, namespace=app.namespace, clock=app.clock, timeout_ms=timeout_ms, stale=app.stale)
    app.flush_lines()
    async with serving(host, port=port) as origin:

        def new_url() -> str:
            return f"{origin}{path}#key={host.new_key()}"

        url = new_url()
        app.print(url)
        app.note(f"Serving the console as {user} (context {context.name}). Ctrl-C stops it.")
        if directory is not None:
            # In a thread: some launchers return only when the browser exits.
            threading.Thread(target=webbrowser.open, args=(redirect_file(directory, url),), daemon=True).start()
        if sys.stdin.isatty():
            loop = asyncio.get_running_loop()
            _on_enter(lambda: loop.call_soon_threadsafe(lambda: app.print(new_url())))
        await asyncio.Event().wait()


def _log_to_stderr() -> None:
    """Sends structlog's output to stderr, with tracebacks that omit local variables, which may hold credentials."""
    import structlog

    processors = [structlog.processors.format_exc_info, structlog.dev.ConsoleRenderer(colors=False)]
    structlog.configure(processors=processors, logger_factory=structlog.PrintLoggerFactory(sys.stderr))  # type: ignore[arg-type]


def redirect_file(directory: Path, url: str) -> str:
    """Writes a file that redirects to `url` and returns its URL. Unlike a browser's arguments, it is private."""
    file = directory / "console.html"
    link = html.escape(url)
    file.write_text(f'<!doctype html><meta http-equiv="refresh" content="0;url={link}"><a href="{link}">Cloudless</a>')
    return file.as_uri()


def _private_directory() -> tempfile.TemporaryDirectory[str]:
    """Returns a temporary directory that the user's browser can read.

    On Ubuntu it is in the home directory, because browsers are snaps that see neither /tmp nor hidden directories.
    """
    has_snaps = (Path.home() / "snap").is_dir() and os.access(Path.home(), os.W_OK)
    return tempfile.TemporaryDirectory(prefix="cloudless-console-", dir=Path.home() if has_snaps else None)


def _on_enter(action: Callable[[], object]) -> None:
    """Starts a thread that calls `action` whenever the user presses Enter."""

    def read() -> None:
        """Calls `action` each time that standard input delivers data, until it ends."""
        with contextlib.suppress(OSError, RuntimeError):  # in the background, or after the loop has closed
            while os.read(0, 1024):
                action()

    if hasattr(signal, "SIGTTIN"):  # a background job that reads its terminal would be suspended
        signal.signal(signal.SIGTTIN, signal.SIG_IGN)
    threading.Thread(target=read, daemon=True).start()

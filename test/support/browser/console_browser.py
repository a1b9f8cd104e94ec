"""Drives the console with Playwright and Debian's Chromium.

While Playwright's blocking API is in use, its thread cannot run another event loop.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final, Literal, TypeVar
from urllib.parse import urlsplit

from playwright.sync_api import Browser, BrowserContext, Page, WebSocketRoute, expect, sync_playwright

from cloudless.testing.browser import without_netlink
from cloudless.testing.missing import missing

T = TypeVar("T")

TIMEOUT_MS: Final = 90_000
SIZES: Final = {"desktop": (1280, 800), "phone": (390, 844)}
Theme = Literal["light", "dark"]
_PAUSES_MS: Final = (500, 2000, 5000, 15_000)
_AXE: Final = Path(__file__).parents[3] / "console" / "node_modules" / "axe-core" / "axe.min.js"
_COLOR_RULES: Final = ("color-contrast", "link-in-text-block")
# Playwright's own flags turn off background networking. With this rule, only *.test resolves, to loopback.
_RESOLVER: Final = "MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
_FLAGS: Final = ("--no-proxy-server", f"--host-resolver-rules={_RESOLVER}", "--disable-gpu")
# In case links kept the other theme's colours after `emulate_media`. A real violation outlasts this.
_RESTYLE: Final = """for (const disabled of [true, false]) {
  for (const sheet of document.styleSheets) sheet.disabled = disabled;
  for (const link of document.links) getComputedStyle(link).color;
}"""
_REPORT_VIOLATIONS: Final = """addEventListener("securitypolicyviolation", (event) =>
  console.error(`CSP violation: ${event.violatedDirective} ${event.blockedURI} in ${event.sourceFile}`))"""


@contextmanager
def chromium() -> Iterator[Browser]:
    # The full browser renders its own user interface for each profile, even when it is headless.
    program = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    if program is None:
        missing("chromium is not installed: run scripts/setup --dev --system")
    expect.set_options(timeout=TIMEOUT_MS)
    with tempfile.TemporaryDirectory() as directory, sync_playwright() as playwright:
        launcher = Path(directory) / "chromium"
        command = shlex.join([sys.executable, "-I", without_netlink.__file__, program])
        launcher.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        launcher.chmod(0o700)
        browser = playwright.chromium.launch(executable_path=launcher, args=_FLAGS)
        try:
            yield browser
        finally:
            browser.close()


@contextmanager
def local_console(context_file: Path, *, program: Path | None = None) -> Iterator[str]:
    """Runs `cloudlessctl console`, and yields the URL with its key."""
    argv = [str(program or Path(sys.executable).with_name("cloudlessctl")), "console", "--no-browser"]
    environment = {
        "PATH": os.environ["PATH"],
        "CLOUDLESS_CONFIG": str(context_file),
        "CLOUDLESS_REQUEST_TIMEOUT": "75s",
    }
    with subprocess.Popen(argv, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, cwd="/") as process:
        try:
            assert process.stdout is not None
            url = process.stdout.readline().decode().strip()
            assert url, f"cloudlessctl console exited with {process.wait()}"
            yield url
        finally:
            process.kill()


def origin_of(url: str) -> str:
    return "{}://{}".format(*urlsplit(url))


class Visits:
    """Opens pages, each in a browser profile of its own, and notes in `problems` what none may do: throw, violate the
    content security policy, or send a request to another origin."""

    def __init__(self, browser: Browser) -> None:
        self.problems: list[str] = []
        self._browser = browser
        self._contexts: list[BrowserContext] = []

    def page(
        self, origin: str, *, state: Any = None, size: str = "desktop", theme: Theme = "light", also: str = ""
    ) -> Page:
        """A blank page, on which paths are relative to `origin`. `also` is one more origin that it may visit."""
        width, height = SIZES[size]
        context = self._browser.new_context(
            base_url=origin,
            storage_state=state,
            viewport={"width": width, "height": height},
            color_scheme=theme,
            locale="en-GB",
            timezone_id="UTC",
            reduced_motion="reduce",
            ignore_https_errors=True,  # Chromium does not know the fabric's CA
        )
        self._contexts.append(context)
        context.set_default_timeout(TIMEOUT_MS)
        context.add_init_script(_REPORT_VIOLATIONS)

        def requested(url: str) -> None:
            if url.startswith("http") and origin_of(url) not in (origin, also):
                self.problems.append(f"request to another origin: {url}")

        def logged(text: str) -> None:
            if text.startswith("CSP violation"):
                self.problems.append(text)

        context.on("request", lambda request: requested(request.url))
        context.on("console", lambda message: logged(message.text))
        context.on("weberror", lambda event: self.problems.append(f"page error: {event.error.stack or event.error}"))
        return context.new_page()

    def close(self) -> None:
        while self._contexts:
            self._contexts.pop().close()


class Logins:
    """One `cloudlessctl console` for each contexts file, started and logged in to on first use."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self._known: dict[Path, tuple[str, Any]] = {}

    def page(self, visits: Visits, context_file: Path, path: str, **options: Any) -> Page:
        if context_file not in self._known:
            url = self._stack.enter_context(local_console(context_file))
            first = visits.page(origin_of(url))
            first.goto(url)
            expect(first.get_by_role("navigation").first).to_be_visible()
            self._known[context_file] = origin_of(url), first.context.storage_state()
            first.close()
        origin, state = self._known[context_file]
        page = visits.page(origin, state=state, **options)
        page.goto(path)
        return page


def fake_watch(page: Page, collection: str, replies: Callable[[str], list[dict[str, Any]]]) -> None:
    """From the next page load on, answers each watch of a collection with the frames that `replies` gives for its URL.
    Other watches get no answer."""

    def answer(socket: WebSocketRoute, frame: dict[str, Any]) -> None:
        if "csrfToken" in frame:
            socket.send(json.dumps({"ready": True}))
        elif frame.get("open", "").startswith(f"/v1/{collection}:watch"):
            for reply in replies(frame["open"]):
                socket.send(json.dumps({"id": frame["id"], **reply}))

    page.route_web_socket(
        "**/console/streams", lambda socket: socket.on_message(lambda text: answer(socket, json.loads(text)))
    )


def _lasting(page: Page, find: Callable[[], T]) -> T:
    """What `find` still reports after some pauses. A live page may change while it is being measured."""
    for pause_ms in _PAUSES_MS:
        if not (found := find()):
            return found
        page.wait_for_timeout(pause_ms)
    return find()


def overflows(page: Page) -> bool:
    """Whether the page is wider than its window."""
    return _lasting(page, lambda: bool(page.evaluate("document.documentElement.scrollWidth > innerWidth")))


def violations_in_both_themes(page: Page) -> list[str]:
    """Leaves the page in the light theme. The themes differ only in colours, so other rules are checked once."""
    page.emulate_media(color_scheme="dark")
    dark = axe_violations(page, rules=_COLOR_RULES)
    page.emulate_media(color_scheme="light")
    found = {"dark": dark, "light": axe_violations(page)}
    return [f"{page.url} ({theme}): {each}" for theme, violations in found.items() for each in violations]


def axe_violations(page: Page, *, rules: Sequence[str] = ()) -> list[str]:
    """The serious and critical ones, each with its first elements. Without `rules`, axe's default rules apply."""

    def find() -> list[str]:
        if found := _run_axe(page, rules):
            page.evaluate(_RESTYLE)
        return found

    return _lasting(page, find)


def _run_axe(page: Page, rules: Sequence[str]) -> list[str]:
    if not _AXE.exists():
        missing("axe-core is not installed: run scripts/setup --dev")
    if not page.evaluate("'axe' in window"):
        page.evaluate(_AXE.read_text() + ";0")
    options = {"resultTypes": ["violations"], "preload": False, **({"runOnly": list(rules)} if rules else {})}
    found = page.evaluate("(options) => axe.run(options).then((result) => result.violations)", options)
    return [
        f"{each['id']}: {each['help']}: {json.dumps([node['html'][:160] for node in each['nodes'][:3]])}"
        f" {each['nodes'][0].get('failureSummary', '')}"
        for each in found
        if each["impact"] in ("serious", "critical")
    ]

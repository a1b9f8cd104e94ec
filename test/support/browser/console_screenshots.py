"""`scripts/console fabric` and `scripts/console screenshots`."""

from __future__ import annotations

import argparse
import re
import signal
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from itertools import product
from pathlib import Path
from typing import Final

from playwright.sync_api import Page, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.testing.browser.console_apps import seed_apps
from cloudless.testing.browser.console_browser import Logins, Visits, axe_violations, chromium
from cloudless.testing.browser.console_fabric import KEPT, console_fabric, context_file, kept_fabric
from cloudless.testing.network.web_server import web_server

_DOCS: Final = {
    "console": "/",
    "console-workload": "/workloads/default/api",
    "console-workflow": "/workflows/default/orders?tab=grid",
}
_SETTLE_MS: Final = 700


@contextmanager
def _seeded(coordinators: int) -> Iterator[LocalFabric]:
    with (
        tempfile.TemporaryDirectory(prefix="cloudless-console-", dir="/var/tmp") as directory,
        web_server() as receiver,
        console_fabric(Path(directory), **KEPT, coordinators=coordinators) as fabric,
    ):
        seed_apps(fabric, webhook=receiver.url)
        yield fabric


def _keep_running(arguments: argparse.Namespace) -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt), _seeded(arguments.coordinators) as fabric:
        print(f"export CONSOLE_FABRIC={fabric.directory} CLOUDLESS_CONFIG={fabric.context_file}", flush=True)
        signal.pause()
    return 0


def _settle(page: Page) -> None:
    page.get_by_role("main").wait_for()
    page.wait_for_load_state("networkidle")
    for _ in range(2):  # what has loaded may load more
        expect(page.locator("[aria-busy=true]")).to_have_count(0)
        page.wait_for_timeout(_SETTLE_MS)


def _screenshots(arguments: argparse.Namespace) -> int:
    named = {re.sub(r"\W+", "-", path).strip("-") or "home": path for path in arguments.paths}
    paths: Mapping[str, str] = named or _DOCS
    looks = list(product(arguments.sizes.split(","), arguments.themes.split(",")))
    arguments.out.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        given = arguments.fabric and kept_fabric(Path(arguments.fabric))
        fabric = given or stack.enter_context(_seeded(arguments.coordinators))
        visits, logins = Visits(stack.enter_context(chromium())), Logins(stack)
        for (name, path), (size, theme) in product(paths.items(), looks):
            page = logins.page(visits, context_file(fabric, arguments.user), path, size=size, theme=theme)
            _settle(page)
            file = arguments.out / (f"{name}.png" if len(looks) == 1 else f"{name}-{size}-{theme}.png")
            page.screenshot(path=file, full_page=arguments.full)
            print(file, *(axe_violations(page) if arguments.axe else ()), sep="\n  ")
            visits.close()
        for problem in dict.fromkeys(visits.problems):
            print(problem, file=sys.stderr)
    return 1 if visits.problems else 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/console")
    commands = parser.add_subparsers(required=True)
    fabric = commands.add_parser("fabric", help="run a seeded fabric until Ctrl-C")
    fabric.set_defaults(run=_keep_running)
    shots = commands.add_parser("screenshots", help="take screenshots; without paths, those of the docs")
    shots.set_defaults(run=_screenshots)
    for each in (fabric, shots):
        each.add_argument("--coordinators", type=int, default=3)
    shots.add_argument("paths", nargs="*", metavar="PATH")
    shots.add_argument("--fabric", metavar="DIR", help="of a running `scripts/console fabric`; default: start one")
    shots.add_argument("--out", type=Path, default=Path("docs/images"), metavar="DIR")
    shots.add_argument("--user", default="admin", help="admin, olga (operator) or victor (viewer)")
    shots.add_argument("--sizes", default="desktop", help="desktop,phone")
    shots.add_argument("--themes", default="light", help="light,dark")
    shots.add_argument("--full", action="store_true", help="the whole page, not only the window")
    shots.add_argument("--axe", action="store_true", help="also list serious accessibility violations")
    arguments = parser.parse_args()
    return int(arguments.run(arguments))


if __name__ == "__main__":
    sys.exit(main())

"""One seeded fabric and one browser for all these tests, which therefore run in one worker, in any order. A test
removes or restores what it changes. The fixtures end with the package: Playwright occupies the thread's event loop."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page

from cloudless.dev.fabric import LocalFabric
from cloudless.testing.browser.console_browser import Logins, Visits, chromium
from cloudless.testing.browser.console_fabric import console_fabric, context_file, kept_fabric


@pytest.fixture(scope="package")
def fabric(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    """CONSOLE_FABRIC names the directory of one that `scripts/console fabric` keeps running."""
    if directory := os.environ.get("CONSOLE_FABRIC"):
        yield kept_fabric(Path(directory))
        return
    with console_fabric(tmp_path_factory.mktemp("console"), tag="clweb") as local:
        yield local


@pytest.fixture(scope="package")
def browser(fabric: LocalFabric) -> Iterator[Browser]:
    with chromium() as started:
        yield started


@pytest.fixture(scope="package")
def logins(fabric: LocalFabric) -> Iterator[Logins]:
    with ExitStack() as stack:
        yield Logins(stack)


@pytest.fixture
def visits(browser: Browser) -> Iterator[Visits]:
    visits = Visits(browser)
    yield visits
    visits.close()
    assert not visits.problems


@pytest.fixture
def visit(fabric: LocalFabric, logins: Logins, visits: Visits) -> Callable[..., Page]:
    """`visit("/nodes", user="victor", size="phone", theme="dark")` opens that page of `cloudlessctl console`."""

    def opened(path: str = "/", *, user: str = "admin", **options: Any) -> Page:
        return logins.page(visits, context_file(fabric, user), path, **options)

    return opened

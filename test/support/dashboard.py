"""Drives the dashboard as a user does: it presses keys and reads the screen."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from textual.pilot import Pilot

from cloudless.ctl.app import App
from cloudless.ctl.commands.dashboard.listing import Listing
from cloudless.ctl.commands.dashboard.program import Dashboard
from cloudless.ctl.resources import Resource
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.testing.waiting import eventually


class Screen:
    """The user's screen and keyboard."""

    def __init__(self, dashboard: Dashboard, pilot: Pilot[None]) -> None:
        self.dashboard = dashboard
        self.press = pilot.press
        self.become = eventually
        self._pause = pilot.pause

    @property
    def lines(self) -> list[str]:
        strips = self.dashboard.screen._compositor.render_strips()
        return ["".join(segment.text for segment in strip).rstrip() for strip in strips]

    @property
    def text(self) -> str:
        return "\n".join(self.lines)

    @property
    def listing(self) -> Listing:
        return self.dashboard.screen.query_one(Listing)

    async def until(self, *parts: str, gone: str = "") -> str:
        """Waits until all of these are on the screen, and `gone` is not. Raises AssertionError with the screen."""
        try:
            await eventually(
                lambda: self.text,
                lambda text: all(part in text for part in parts) and not (gone and gone in text),
                poll_s=0.02,
            )
        except AssertionError:
            raise AssertionError(f"not on the screen: {parts}, or still there: {gone!r}\n{self.text}") from None
        return self.text

    async def picture(self) -> str:
        """The screen as SVG, once it stops changing."""
        before, now = "", self.dashboard.export_screenshot()
        while now != before:
            await self._pause(0.5)
            before, now = now, self.dashboard.export_screenshot()
        return now


@asynccontextmanager
async def shown(
    app: App, *, first: Resource = WORKLOAD, size: tuple[int, int] = (100, 24), namespace: str = "default"
) -> AsyncIterator[Screen]:
    """Runs an app's dashboard, and closes it afterwards."""
    dashboard = Dashboard(app, first=first, namespace=namespace)
    try:
        async with dashboard.run_test(size=size, notifications=True) as pilot:
            yield Screen(dashboard, pilot)
    finally:
        app.close()

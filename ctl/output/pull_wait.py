"""Shows that a revision waits for its images."""

from collections.abc import Callable

from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.app import App
from cloudless.ctl.output.progress import Progress
from cloudless.deploy import pulls


def awaiting[T](app: App, write: Callable[[], T], *, limit_ms: int) -> T:
    """Calls `write` through `pulls.awaiting`, and shows the progress of the image pulls that it waits for."""
    is_announced = False

    def show(text: str) -> None:
        """Updates the progress line. The first call also announces the wait."""
        nonlocal is_announced
        if not is_announced:
            is_announced = True
            app.note(f"waiting up to {format_duration(limit_ms)} for the new images; until then, the app is unchanged")
        progress.show(text)

    with Progress(app) as progress:
        return pulls.awaiting(write, limit_ms=limit_ms, show=show)

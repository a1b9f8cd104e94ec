"""Reports the releases that devices need, and whose files the fabric has lost with its coordinator."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import release_pb2
from cloudless.ctl.app import App
from cloudless.errors import CloudlessError
from cloudless.findings import WARNING, Diagnosis
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2

_REMEDY: Final = "run `cloudlessctl upgrade` on the computer that has the release key"


def findings(app: App, nodes: Sequence[control_pb2.NodeView]) -> Iterator[Diagnosis]:
    """Yields a warning for each needed release whose files are lost. `nodes` are NodeView messages."""
    try:
        releases = rpc.ListReleases(app.client, release_pb2.ListReleasesRequest())
    except CloudlessError:  # this user may not list them, or another check reports the cause
        return
    if releases.current in releases.lost:
        yield Diagnosis(WARNING, "releases", "no coordinator has the files of the release for new devices", _REMEDY)
    running = {view.node.id: view.node.device.release for view in nodes}
    if affected := [
        name for name, release in running.items() if f"{release.version}-{release.serial}" in releases.lost
    ]:
        text = f"no coordinator has the files of the release on {listed(affected)}, so no further part can be fetched"
        yield Diagnosis(WARNING, "releases", f"{text} for snapshots, modules or git", _REMEDY)

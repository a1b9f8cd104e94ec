"""Builds a release that the fabric lacks for new devices, if this computer can build one that suits the fabric."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from cloudless import __version__, build
from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, upgrade_pb2
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade import upload
from cloudless.errors import FailedPrecondition
from cloudless.release import building, metadata

if TYPE_CHECKING:
    from cloudless.api.v1 import release_pb2

_ELSEWHERE: Final = "run this on the computer that created or last upgraded the fabric"


def architectures_of(release: release_pb2.Release) -> list[str]:
    """Returns the architectures for which a stored release has a bundle."""
    names = {file.name for file in release.files}
    return [arch for arch in metadata.ARCHITECTURES if metadata.bundle_name(release.version, arch) in names]


def is_light(release: release_pb2.Release) -> bool:
    """Returns whether the release lists the marker file of a light build."""
    return any(file.name == metadata.LIGHT for file in release.files)


def add_architectures(app: App, architectures: Sequence[str], current: Sequence[release_pb2.Release]) -> None:
    """Makes a release with these bundles the one for new devices. `current` are the fabric's releases for them so far.
    Raises as `check_buildable` and `building.ensure_release`."""
    check_buildable(app, current)
    app.note(f"the fabric has no release for {' and '.join(architectures)} yet, so this computer builds one")
    # The build may have further bundles, which must not replace those for servers by light ones.
    for_servers = bool(current) and not is_light(current[0])
    upload.upload(app, building.ensure_release(architectures, app.note, for_servers=for_servers), current=True)
    building.discard_light_builds()


def check_buildable(app: App, current: Sequence[release_pb2.Release]) -> None:
    """Raises FailedPrecondition unless a release of this program has the fabric's version and key."""
    from cloudless.release import signing

    coordinators = rpc.GetStatus(app.client, control_pb2.GetStatusRequest(omit_state_hash=True)).version
    others = [release.build for release in current[:1] if release.build != build.version()]
    others += [coordinators] if coordinators.partition("+")[0] != __version__ else []
    if others:
        raise FailedPrecondition(
            f"the fabric has version {others[-1]}, but this cloudlessctl can build only {build.version()}",
            reason="ReleaseOtherVersion",
            remedy=f"{_ELSEWHERE}, or run `cloudlessctl upgrade` first",
        )
    trusted = {key for release in current[:1] for key in release.keys}
    if not trusted:
        pinned = rpc.GetUpgrade(app.client, upgrade_pb2.GetUpgradeRequest(omit_machines=True)).trusted_keys
        trusted = {entry.key_id for entry in pinned if any(name.startswith("coordinator/") for name in entry.machines)}
    path = signing.key_path()
    if trusted and not (path.exists() and trusted.intersection(map(metadata.key_id, signing.load_key(path).roots))):
        raise FailedPrecondition(
            f"the fabric's release key is not in {path}, so this computer cannot build a release for it",
            reason="ReleaseKeyMissing",
            remedy=f"{_ELSEWHERE}, or give the fabric a release that was built there: cloudlessctl upgrade DIRECTORY",
        )

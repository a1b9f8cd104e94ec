"""Chooses a release for a machine, copies it there, and runs its installer."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.ctl.commands.upgrade import supply, upload
from cloudless.ctl.output.progress import Progress
from cloudless.errors import FailedPrecondition
from cloudless.release import building, metadata, parts

if TYPE_CHECKING:
    from cloudless.api.v1 import release_pb2

_INSTALLED: Final = "/opt/cloudless/current"


class Installation:
    """Installs a release on one machine: the `given` one, else the machine's, else the fabric's, else a new build.

    `scratch` is an empty local directory. `allowances` are flags of the installer; they ask for another release than
    the machine's.
    """

    def __init__(
        self, app: App, remote: Remote, machine: Survey, *, given: Path | None, scratch: Path, allowances: Sequence[str]
    ) -> None:
        self.remote, self.machine = remote, machine
        self._app, self._local, self._scratch, self._allowances = app, given, scratch, allowances
        self._agent_flags: list[str] = []
        keeps = machine.signed and given is None and not allowances
        self._there = _INSTALLED if keeps else ""  # the directory of the installer to run

    def forget_node(self) -> None:
        """Has the installer replace the machine's identity. Its installed release may not be able to."""
        self._there, self._agent_flags = "", ["--new-identity"]

    def prepare(self, *, from_fabric: bool, only_node: bool = False) -> None:
        """Copies the release to the machine, unless it is there. With `only_node`, the machine gets the node's part of
        a release that the fabric has, and fetches other parts from there. Raises ReleaseRefused or
        FailedPrecondition."""
        if self._there:
            self._app.note(f"{self.remote.name} keeps its release; `cloudlessctl upgrade` or --release changes it")
            return
        directory = self._directory(from_fabric=from_fabric, only_node=only_node)
        release = metadata.load(directory)
        release.verify(release.root)
        bundle = directory / release.bundle(self.machine.architecture).name
        if only_node and release.listed_parts and self._is_stored(release):
            (part,) = release.parts(self.machine.architecture, [parts.NODE])
            with bundle.open("rb") as file:
                file.seek(part.offset)
                bundle = self._scratch / release.file_of(part).name
                bundle.write_bytes(file.read(part.size_bytes))
        for path in (directory / metadata.INSTALLER, bundle):
            release.check_file(path)
        self._app.note(f"copying release {release.version} for {self.machine.architecture} to {self.remote.name}")
        for path in (*(directory / name for name in (metadata.ROOT, metadata.TARGETS, metadata.INSTALLER)), bundle):
            self._copy(path)
        self._there = self.remote.directory

    def install(self, role: str, *arguments: str, token: str = "", stdin: str = "") -> None:
        """Runs the installer for a role on the machine. Raises FailedPrecondition with the installer's message."""
        self._app.note(f"installing the {role} on {self.remote.name}")
        flags = ["--role", role, *self._allowances, *arguments, *(["--join-token-file", "-"] if token else [])]
        flags += self._agent_flags if role == "agent" else []
        installer = f"{self._there}/{metadata.INSTALLER}"
        self.remote.run('exec sh "$@"', installer, *flags, stdin=token or stdin, on_line=self._show)

    def offer_to_fabric(self) -> None:
        """Uploads the release if the fabric has none for new devices of this architecture."""
        upload.restore_lost(self._app)
        current = upload.current_releases(self._app)
        # Lost files alone cause no build, because a recovery must not depend on one.
        lacking = self._of_fabric(current if self._local is None else self._stored()) is None
        if lacking or self._local not in (None, self._scratch):
            directory = self._directory()
            key_id = metadata.key_id(metadata.load(directory).root)
            if current and not any(key.startswith(key_id) for key in current[0].keys):
                self._app.note(f"warning: the fabric's releases have another key, so {self.remote.name} refuses them")
            elif lacking:
                self._app.note("uploading the release to the fabric")
                upload.upload(self._app, directory, current=True)

    def _of_fabric(self, current: Sequence[release_pb2.Release]) -> release_pb2.Release | None:
        """Returns the first of these releases that has a bundle for the machine's architecture, or None."""
        ending = metadata.bundle_name("VERSION", self.machine.architecture).partition("VERSION")[2]
        return next((release for release in current if any(file.name.endswith(ending) for file in release.files)), None)

    def _show(self, line: str) -> None:
        """Prints a line of the installer's output only if it reports progress or a warning."""
        if line.startswith(("Installing", "Waiting", "The copy", "warning")):  # the rest is for a user at the machine
            self._app.note(f"  {line}")

    def _copy(self, file: Path) -> None:
        """Uploads the file to the machine, and shows its progress."""
        size_bytes = max(file.stat().st_size, 1)
        with Progress(self._app) as progress:
            self.remote.upload(file, lambda sent: progress.show(f"{file.name}: {100 * sent // size_bytes}%"))

    def _is_stored(self, release: metadata.Release) -> bool:
        """Returns whether the fabric already stores the release."""
        return any(stored.metadata.name == release.id for stored in self._stored())

    def _stored(self) -> list[release_pb2.Release]:
        """Returns the fabric's current releases whose files it still has."""
        return upload.current_releases(self._app, only_stored=True)

    def _directory(self, *, from_fabric: bool = False, only_node: bool = False) -> Path:
        """Returns the local directory of the release, which it first downloads from the fabric or builds if needed."""
        if self._local is not None:
            return self._local
        architecture = self.machine.architecture
        of_fabric = self._of_fabric(self._stored()) if from_fabric else None
        if of_fabric is not None and not self._improves_on(of_fabric):
            self._app.note(f"downloading release {of_fabric.version} from the fabric")
            upload.download(self._app, of_fabric, self._scratch, architecture, only_node=only_node)
            self._local = self._scratch
        else:
            if from_fabric and "--replace-key" not in self._allowances:
                upload.require_key(self._app)
            self._local = building.ensure_release([architecture], progress=self._app.note)
            if of_fabric is not None:
                upload.upload(self._app, self._local, current=True)
        return self._local

    def _improves_on(self, release: release_pb2.Release) -> bool:
        """Returns whether this computer can build the fabric's light release again, with the C extensions."""
        if not supply.is_light(release):
            return False
        try:
            supply.check_buildable(self._app, [release])
        except FailedPrecondition as error:
            self._app.note(f"warning: the fabric's release has no C extensions, so it is slower: {error}")
            return False
        return True

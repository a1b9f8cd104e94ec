"""Builds, uploads, asks and prints for a deployment from the CLI. `cloudless.deploy.sequence` has the order."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.deploy import sequence
from cloudless.errors import PermissionDenied

if TYPE_CHECKING:
    from cloudless.changes.finding import Finding
    from cloudless.core.translated.compose_settings import ComposeSettings
    from cloudless.manifest import Parsed


NO_INGRESS_NODE: Final = (
    "warning: no node is labelled for ingress, so no host answers; "
    "run `cloudlessctl label node NAME ingress.cloudless.io/enabled=true`"
)


@dataclass
class Terminal(sequence.FrontEnd):
    app: App
    timeout_ms: int
    builds: bool = True
    # Otherwise it imports directories without asking, and looks for Docker volumes only when it is told to.
    offers_import: bool = False
    import_data: bool | None = None
    read_with: str = ""
    registry_auth: bool | None = None
    changes_files: bool = field(default=False, init=False)  # of a volume, which no change of a resource may show

    def prepare(self, read: Parsed, options: sequence.Options) -> Parsed:
        return sequence.prepare(self.app.fabric, read, options, self)

    def deployment(self, read: Parsed, options: sequence.Options) -> sequence.Deployment:
        return sequence.Deployment(self.app.fabric, read, options, self)

    def build(self, read: Parsed) -> Parsed:
        """Builds the project's images unless building is off, and returns the manifests to deploy."""
        from cloudless.ctl.commands.image import compose_builds

        return (compose_builds.build if self.builds else compose_builds.without_building)(self.app, read)

    def before_writes(self, read: Parsed, options: sequence.Options) -> None:
        """Offers to store the user's registry logins, or in a dry run previews the uploads."""
        if read.projects and not options.dry_run:
            from cloudless.ctl.commands.compose import registry_auth

            registry_auth.offer(self.app, read, agreed=self.registry_auth, asks=self.offers_import)
        if options.dry_run:
            self.changes_files = _preview_uploads(self.app, read)

    def upload(self, read: Parsed) -> None:
        """Fills the project's volumes from this machine, and records whether that changes files."""
        if read.uploads or self.offers_import or self.import_data:
            from cloudless.ctl.commands.compose import volume_uploads

            choice = volume_uploads.Choice(self.offers_import, self.import_data, self.read_with)
            self.changes_files = volume_uploads.upload_all(self.app, read, timeout_ms=self.timeout_ms, choice=choice)

    def mirrored(self, read: Parsed) -> list[str]:
        """Returns the names of the volumes that mirror a local directory."""
        return [upload.volume for upload in read.uploads if upload.is_mirrored]

    def awaiting_images[T](self, write: Callable[[], T]) -> T:
        """Calls `write` and returns its result, waiting for image pulls up to the timeout."""
        from cloudless.ctl.output import pull_wait

        return pull_wait.awaiting(self.app, write, limit_ms=self.timeout_ms)

    def show(self, finding: Finding) -> None:
        self.app.note_finding(finding)


def preview(app: App, read: Parsed, settings: ComposeSettings) -> list[Finding]:
    """Prints and returns what `apply` would report."""
    options = sequence.Options(cause="apply", settings=settings, dry_run=True)
    try:
        findings = Terminal(app, timeout_ms=0).deployment(read, options).findings()
    except PermissionDenied:  # a viewer may not list secrets
        app.note("note: your role cannot check whether the resources belong to another Compose project")
        return []
    for finding in findings:
        app.note_finding(finding)
    _preview_uploads(app, read)
    return findings


def _preview_uploads(app: App, read: Parsed) -> bool:
    """Prints what the uploads would change, and returns whether they would change any file."""
    if not read.uploads:
        return False
    from cloudless.ctl.commands.compose import volume_uploads

    return volume_uploads.preview(app, read)

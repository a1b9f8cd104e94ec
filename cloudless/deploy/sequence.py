"""Runs a deployment in order: build, plan, upload, write, clean up.

    read = prepare(fabric, parsed, options, front_end)
    result = Deployment(fabric, read, options, front_end).run()

The front end then prints the result, and waits for `result.workloads` with its own kind of progress.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, TypeVar

from cloudless.changes import planner
from cloudless.changes.change import CONSOLE, Intent
from cloudless.changes.finding import Finding, Level, Reason, other_warnings
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.deploy import NOTHING, leftovers, preview, projects, requests
from cloudless.deploy.fabric import Fabric
from cloudless.deploy.writes import Outcome, Writes
from cloudless.errors import CloudlessError, from_code
from cloudless.manifest import Parsed
from cloudless.request_size import check_request_size

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2
    from cloudless.deploy.app_write import AppWrite
    from cloudless.manifest.documents import Manifest

T = TypeVar("T")

_NAMED_MAX: Final = 50
_OF_PROPERTIES: Final = (Reason.DATA_SHARED, Reason.REACH_WIDENED)


@dataclass(frozen=True, slots=True)
class ManifestApp:
    """Makes the documents an app. `stored`: the kind and name of each resource that belongs to it, and stays."""

    name: str
    source: app_pb2.AppSource
    stored: Sequence[tuple[str, str]] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """Holds the options of a deployment. Most are fields of ApplyAppRequest."""

    cause: str
    settings: ComposeSettings = ComposeSettings()
    app: ManifestApp | None = None
    whole_project: bool = False  # all documents belong to the app of the one project, whatever their labels
    dry_run: bool = False
    take_over: bool = False
    erase_data: bool = False
    allow_wider: bool = False
    keep_failed: bool = False
    remove_orphans: bool = False
    pull: str = ""
    start: Sequence[str] = ()
    expected_number: int | None = None


class FrontEnd:
    """Provides the steps that need the user's machine or terminal. Each may raise CloudlessError."""

    def build(self, read: Parsed) -> Parsed:
        """Returns `read` with the images of its `builds`."""
        return read

    def upload(self, read: Parsed) -> None:
        """Copies `read.uploads` into their volumes."""

    def mirrored(self, read: Parsed) -> Collection[str]:
        """Returns the volumes in which `upload` deletes or names the files that have left their source."""
        return ()

    def awaiting_images(self, write: Callable[[], T]) -> T:
        """Runs `pulls.awaiting` with this front end's limit and progress."""
        from cloudless.deploy import pulls

        return pulls.awaiting(write, limit_ms=pulls.LIMIT_MS, show=lambda _: None)

    def show(self, finding: Finding) -> None:
        """Shows a finding. It is called once for each that is no refusal."""

    def before_writes(self, read: Parsed, options: Options) -> None:
        """Is called when the plan has passed, before the first write."""

    def after_workloads(self, options: Options, *, accepted: bool) -> None:
        """Is called when the workloads are written, and their routes are not yet."""


@dataclass(slots=True)
class Result:
    outcomes: list[Outcome] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    apps: list[app_pb2.ApplyAppResponse] = field(default_factory=list)
    error: CloudlessError | None = None  # ended the deployment early; a refused workload does not

    @property
    def workloads(self) -> list[tuple[str, str]]:
        """Returns the namespace and name of each workload that was accepted."""
        done = (
            outcome for outcome in self.outcomes if outcome.changed in ("created", "updated", "unchanged", "started")
        )
        return [(outcome.namespace, outcome.name) for outcome in done if outcome.kind == "Workload"]

    def checked(self) -> Result:
        """Returns this result, or raises its error."""
        if self.error is not None:
            raise self.error
        return self


def prepare(fabric: Fabric, read: Parsed, options: Options, front_end: FrontEnd) -> Parsed:
    """Returns `read` with its images built. Writes no resource. Raises CloudlessError."""
    fabric.check_schemas(read.documents, NOTHING)
    for model in (project for project in read.projects if project.is_app and not options.take_over):
        fabric.check_directory(model)
    if not read.builds:
        return read
    Deployment(fabric, read, options).refuse()  # a build may take minutes
    return front_end.build(read)


class Deployment:
    """Plans and runs one deployment. The constructor reads and plans; it raises CloudlessError, but no refusal."""

    def __init__(self, fabric: Fabric, read: Parsed, options: Options, front_end: FrontEnd | None = None) -> None:
        self._fabric, self._read, self._options, self._front_end = fabric, read, options, front_end or FrontEnd()
        self._before, self._result = preview.Listed(fabric), Result()
        self._plain, self.apps = self._divided()
        self._routes = leftovers.former_routes(fabric, self._plain)
        orphans = leftovers.orphans_of(fabric, self._plain, fabric.are_two_directories)
        self.orphans: list[Any] = [*orphans, *(orphan for app in self.apps for orphan in app.orphans)]
        intent = Intent(
            from_files=True,
            take_over=options.take_over,
            accepts_loss=options.erase_data,
            accepts_reach=options.allow_wider,
            from_console=options.cause == CONSOLE,
            left_behind=[("Workload", orphan.metadata.namespace, orphan.metadata.name) for orphan in orphans],
            uploaded={preview.key_of(document) for document in read.documents},
            are_two_directories=fabric.are_two_directories,
        )
        self._of_plain = planner.plan(preview.change_of(self._before, self._plain.documents, intent, self._routes))
        # The coordinator plans an app without a list of its namespace, but a build or another write would come first.
        is_whole = bool(self.apps) and bool(read.builds or self._plain.documents)
        self._intent = intent
        self._of_apps = [app.plan(self._before, intent, is_whole=is_whole) for app in self.apps]

    def _divided(self) -> tuple[Parsed, list[AppWrite]]:
        """Splits the documents into those of no app and one write per app, with the options set in each request."""
        fabric, options = self._fabric, self._options
        plain, parts = projects.split_apps(self._read)
        if options.whole_project:
            plain, parts = Parsed.from_documents((), ()), [(self._read, self._read.projects[0])]
        apps = [projects.app_write(fabric, fabric.namespace, own, model, options.settings) for own, model in parts]
        if (app := options.app) is not None:
            from cloudless.deploy.app_write import AppWrite

            made = requests.app_request(app.name, fabric.namespace, plain.documents, app.source, stored=app.stored)
            plain, apps = Parsed.from_documents((), ()), [*apps, AppWrite(plain, *made)]
        for request in (write.request for write in apps):
            request.cause, request.pull, request.erase_data = options.cause, options.pull, options.erase_data
            request.keep_orphans &= not options.remove_orphans
            request.take_over |= options.take_over
            request.allow_wider, request.keep_failed = options.allow_wider, options.keep_failed
            request.start.extend(options.start)
            if options.expected_number is not None:
                request.expected_number = options.expected_number
            check_request_size(request)
        return plain, apps

    def refuse(self) -> None:
        """Raises the planner's refusal."""
        found = [*self._of_plain, *(finding for of_app in self._of_apps for finding in of_app)]
        preview.refuse(self._before, found, self._read.documents, NOTHING)

    def findings(self) -> list[Finding]:
        """Returns the findings that `run` would report or refuse. Writes nothing."""
        found = list(self._of_plain)
        self._note_unpulled()
        for app, previewed in zip(self.apps, self._of_apps, strict=True):
            try:
                found += _joined(previewed, app.dry_run(self._fabric))
            except CloudlessError:  # a refusal, or the caller is a viewer, who may not try a write
                found += app.plan(self._before, self._intent)
        with suppress(CloudlessError):
            existing = [manifest for manifest in self._read.manifests if self._before.get(preview.key_of(manifest))]
            found += _data_at_stake_findings(self._dry_run_workloads(existing))
        return list(dict.fromkeys([*found, *self._mounted_file_findings()]))

    def _mounted_file_findings(self) -> Iterable[Finding]:
        """Returns the findings about the files that the manifests mount; none if they have no volumes."""
        if not any(manifest.spec.volumes for manifest in self._read.manifests):
            return ()
        from cloudless.deploy import mounted_files  # a workload without volumes is applied without it

        mirrored = self._front_end.mirrored(self._read)
        return mounted_files.findings(self._fabric, self._read, mirrored=mirrored, is_preview=self._options.dry_run)

    def run(self) -> Result:
        """Writes the documents, cleans up, and returns the result. Raises CloudlessError only before its first
        write."""
        options, result = self._options, self._result
        self.refuse()
        taken = {
            (finding.kind, finding.namespace, finding.name)
            for finding in self._of_plain
            if finding.reason == Reason.TAKEN_OVER
        }
        writes = Writes(
            self._fabric,
            self._plain.documents,
            dry_run=options.dry_run,
            erase_data=options.erase_data,
            allow_wider=options.allow_wider,
            taken=taken,
        )
        if options.dry_run:
            self._note_unpulled()
        else:
            self._refuse_in_advance()
        self._show([*self._of_plain, *self._mounted_file_findings()])
        for note in preview.earlier_defaults(self._before, self._read.manifests):
            self._fabric.note(note)
        superseded = leftovers.superseded(self._fabric, self._plain)
        self._front_end.before_writes(self._read, options)
        if self._plain.documents and not options.dry_run:
            self._front_end.upload(self._plain)
        try:
            self._write(writes)
            if result.error is None:
                self._clean_up(superseded)
        except CloudlessError as error:
            result.error = result.error or error
        if result.error is not None and result.error.reason in _OF_PROPERTIES and len(result.outcomes) == 1:
            self._of_apps = [app.plan(self._before, self._intent) for app in self.apps]
            self.refuse()  # with the place in the user's file
        return result

    def _note_unpulled(self) -> None:
        """Prints a note for each image that the deployment does not pull again."""
        for note in preview.unpulled(self._before, self._read.manifests):
            self._fabric.note(note)

    def _dry_run_workloads(self, workloads: Sequence[Manifest]) -> list[Outcome]:
        return list(Writes(self._fabric, workloads, dry_run=True, erase_data=self._options.erase_data).workloads())

    def _refuse_in_advance(self) -> None:
        """Raises the refusal of a Compose workload's dry run, which would otherwise come after other writes."""
        may_allow = any(
            document.kind.name in ("Policy", "HostGrant") for document in self._plain.documents
        )  # they come first
        reasons = (Reason.DATA_AT_STAKE,) if may_allow else (Reason.DATA_AT_STAKE, "PolicyDenied")
        tried = self._dry_run_workloads(
            [manifest for manifest in self._plain.manifests if COMPOSE_SERVICE in manifest.metadata.labels]
        )
        if error := refusal_of(
            [outcome for outcome in tried if outcome.error and outcome.error.reason in reasons], NOTHING
        ):
            raise error

    def _write(self, writes: Writes) -> None:
        """Writes the prerequisites, the apps, the workloads and then the rest, and records the outcomes."""
        outcomes = self._result.outcomes
        self._add(writes.others(before_workloads=True))
        for app, previewed in zip(self.apps, self._of_apps, strict=True):
            self._add(self._write_app(app, previewed))
        outcomes += writes.workloads()
        self._front_end.after_workloads(self._options, accepted=not any(outcome.error for outcome in outcomes))
        self._add(writes.others(before_workloads=False))

    def _add(self, outcomes: Iterable[Outcome]) -> None:
        """Records the outcomes, and raises the first error, except in a dry run, which goes on to find all of them."""
        result = self._result
        for outcome in outcomes:
            result.outcomes.append(outcome)
            result.error = result.error or outcome.error
        if result.error is not None and not self._options.dry_run:
            raise result.error

    def _write_app(self, app: AppWrite, previewed: list[Finding]) -> list[Outcome]:
        """Applies or dry-runs the app, shows its findings, and returns its and its members' outcomes."""
        fabric, namespace, name = self._fabric, app.request.metadata.namespace, app.request.metadata.name
        upload, awaiting = self._front_end.upload, self._front_end.awaiting_images
        try:
            answer = app.dry_run(fabric) if self._options.dry_run else app.send(fabric, upload, awaiting)
        except CloudlessError as error:
            return [Outcome("App", namespace, name, error=error)]
        self._result.apps.append(answer)
        is_same = all(change.changed in ("unchanged", "orphaned") for change in answer.changes)
        is_repeated = is_same and answer.changed == "unchanged" and not self._options.dry_run
        for finding in dict.fromkeys(_joined(previewed, answer)):
            self._result.findings.append(finding)
            if not is_repeated or finding.reason == Reason.FILES_DIFFER:  # that is reported only when it is new
                self._front_end.show(finding)
        for warning in other_warnings(answer):
            fabric.note(f"warning: {warning}")
        members = (Outcome(change.kind, namespace, change.name, change.changed) for change in answer.changes)
        return [Outcome("App", namespace, name, answer.changed), *members]

    def _show(self, findings: Iterable[Finding]) -> None:
        """Adds each distinct finding to the result, and shows it to the user."""
        for finding in dict.fromkeys(findings):
            self._result.findings.append(finding)
            self._front_end.show(finding)

    def _clean_up(self, superseded: Sequence[tuple[str, str]]) -> None:
        """Deletes the superseded config maps, and the routes that no label defines any more."""
        fabric, dry_run = self._fabric, self._options.dry_run
        for key in superseded if not dry_run and not any(outcome.error for outcome in self._result.outcomes) else ():
            fabric.delete("ConfigMap", *key)
        for kind, namespace, name in self._routes:
            if dry_run or fabric.delete(kind, namespace, name):
                done = "would be" if dry_run else "is"
                fabric.note(f"note: {kind.lower()}/{name} {done} deleted, because no label defines its route any more")


def _joined(previewed: list[Finding], answer: app_pb2.ApplyAppResponse) -> list[Finding]:
    """Returns the coordinator's findings plus the previewed ones on directories, which it cannot see; or only the
    previewed ones if it has no planner."""
    if not answer.HasField("plan"):
        return previewed
    local = (Reason.PROJECT_MOVED, Reason.OWNED_BY_ANOTHER, Reason.TAKEN_OVER)
    return [*(finding for finding in previewed if finding.reason in local), *map(Finding.of, answer.plan.findings)]


def _data_at_stake_findings(outcomes: Iterable[Outcome]) -> Iterable[Finding]:
    for outcome in outcomes:
        if (error := outcome.error) and error.reason == Reason.DATA_AT_STAKE:
            message = f"workload/{outcome.name}: {error.message}"
            yield Finding(
                error.reason, Level.REFUSAL.value, outcome.kind, outcome.namespace, outcome.name, message, error.remedy
            )


def refusal_of(outcomes: Iterable[Outcome], consequence: str = "") -> CloudlessError | None:
    """Returns the first error of these workloads, with the messages of the others, or None."""
    refused = [(outcome.name, outcome.error) for outcome in outcomes if outcome.error]
    if not refused:
        return None
    first = refused[0][1]
    message = "; ".join(f"workload/{name}: {error.message}" for name, error in refused[:_NAMED_MAX])
    return from_code(first.code, message + consequence, reason=first.reason, remedy=first.remedy)

"""Plans and applies a commit as the app's owner. Its resources and its outcome are one log entry."""

import dataclasses
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.api.v1 import app_pb2
from cloudless.changes.finding import NEEDS_APPROVAL, Reason
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core.history import find_app
from cloudless.coordinator.apps.definitions.applying import ALONE, Applying, Outcome
from cloudless.coordinator.apps.definitions.preflight import CANNOT_START
from cloudless.coordinator.apps.git import rights, unrelated
from cloudless.coordinator.apps.git.state import RecordAppGit, followed
from cloudless.coordinator.apps.git.variables import emptied
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.staging import Stage, transact
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import APP, COMPOSE_UPLOAD
from cloudless.deploy.pulls import IMAGES_PENDING
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument
from cloudless.identity.spiffe import USER
from cloudless.resources.app import model
from cloudless.resources.app.git import APPLIED, BUILDING, FAILED, FETCHING, WAITING, AppCommit, AppGitState
from cloudless.resources.app.model import App
from cloudless.resources.configmap.model import ConfigMap

if TYPE_CHECKING:
    from cloudless.api.v1 import app_git_pb2

MESSAGE_MAX: Final = 2000
_IMAGES_MAX: Final = 100
_APPROVABLE: Final = NEEDS_APPROVAL | {  # of refusals
    *(Reason.REACH_WIDENED, Reason.DATA_SHARED, Reason.ROUTE_BROKEN, Reason.PROTECTION_REDUCED)
}
_NOT_LISTED_AGAIN: Final = (Reason.DATA_AT_STAKE, Reason.REACH_WIDENED, Reason.PROTECTION_REDUCED)
_EFFECTS: Final = (Reason.REACH_OPENED, Reason.REACH_WIDENED, Reason.PROTECTION_REDUCED)
_EFFECT_MAX: Final = 300
_EFFECTS_MAX: Final = 10
_TRANSIENT: Final = ("unavailable", "deadline_exceeded", "disk_full")
# Reasons that are not the commit's fault, and end without a new one.
_PASSING: Final = (
    *("GitWorkOutdated", "DecidedBefore", "RevisionMismatch", "UpgradeNotFinished", "UpdateInProgress"),
    *("TransferInProgress", "VolumeDeleting", "WorkloadDeleting", "ImageNotFound", CANNOT_START, IMAGES_PENDING),
)


def outdated() -> FailedPrecondition:
    """Returns the error that the app's commit or settings have changed since the work was issued."""
    return FailedPrecondition("the app has another commit or other settings by now", reason="GitWorkOutdated")


def unsettled(app: App, epoch: int, commit_id: str) -> AppGitState:
    """Returns the app's git state if it still waits for the outcome of this commit. Raises FailedPrecondition."""
    _, git = followed(app)
    if (git.epoch, git.commit.id) != (epoch, commit_id) or git.phase not in (FETCHING, BUILDING):
        raise outdated()
    return git


def printable(text: str, length_max: int = MESSAGE_MAX) -> str:
    """Shortens a repository's text and blanks its unprintable characters, because it ends up in terminals."""
    return "".join(char if char.isprintable() or char == "\n" else " " for char in text[:length_max]).strip()


def commit_of(message: app_git_pb2.AppCommit) -> AppCommit:
    """Converts the commit, cutting its subject and author to one line of printable text each."""
    subject, author = (" ".join(printable(text, 200).split()) for text in (message.subject, message.author))
    return AppCommit(message.id, subject, author)


class CommitApplying:
    """Applies one commit to its app. Raises only if the call should be repeated or is outdated. The commit's own faults
    become its outcome."""

    def __init__(self, backend: Backend, app: App, given: pb.ApplyGitCommitRequest) -> None:
        self._backend, self._app, self._given = backend, app, given
        self._key = app.metadata.namespace, app.metadata.name
        self._commit = commit_of(given.commit)
        self._approved = unsettled(app, given.epoch, given.commit.id).approved == given.commit.id

    async def run(self) -> None:
        """Applies the commit with the rights of the app's owner, or records why it waits, fails or changes nothing."""
        call, (_, git) = current(), followed(self._app)
        bindings = rights.owner_bindings(self._backend.state, self._app)
        call.principal = dataclasses.replace(call.caller, kind=USER, actor=git.owner, bindings=bindings)
        try:
            outcome = await self._left_alone() or await self._planned_and_applied()
        except CloudlessError as error:
            if error.reason in (IMAGES_PENDING, CANNOT_START):
                await self._show(error.message if error.reason == IMAGES_PENDING else "")
            if error.code in _TRANSIENT or error.reason in _PASSING:
                raise
            outcome = WAITING if error.reason in _APPROVABLE else FAILED, str(error)
        if outcome is not None:
            await self._backend.write_prepared(lambda state: self._settled(state, *outcome))

    async def _show(self, progress: str) -> None:
        """Records a progress message for the commit, which stays in its phase."""

        def record(state: State) -> RecordAppGit:
            """Builds the command that shows the commit's progress message in the app's git status."""
            git = unsettled(find_app(state, *self._key), self._given.epoch, self._commit.id)
            return RecordAppGit(*self._key, git, replace(git, commit=self._commit, message=printable(progress)))

        if followed(self._app)[1].message != printable(progress):
            await self._backend.write_prepared(record)

    async def _left_alone(self) -> tuple[str, str] | None:
        """Returns the phase and the message if the commit does not concern the app."""
        state, app = self._backend.state, self._app
        if not followed(app)[1].pushed:
            return None
        last = unrelated.repeated_revision(state, Envelope.of(self._backend.keyring), app, self._given.content)
        if last is None:
            return None
        has_returned = last.outcome == model.FAILED and last.number != app.current.number
        if unrelated.may_bring_images(state, app, last, has_returned=has_returned):
            outcome, after = await self._plan(approved=True)
            is_new = find_app(after, *self._key).current.images != last.images
            if is_new and (has_returned or unrelated.changes_only_images(state, after, self._key[0], outcome)):
                return None
        if has_returned:
            return FAILED, f"it changes nothing since revision {last.number}, which failed: {last.failure}"
        return APPLIED, f"it changes nothing since revision {last.number}"

    async def _planned_and_applied(self) -> tuple[str, str] | None:
        """Plans the commit, and applies it unless it needs approval. Returns the phase and message if nothing was
        applied."""
        lost = []
        try:
            outcome, after = await self._plan(approved=self._approved)
        except CloudlessError as error:
            if error.reason not in _APPROVABLE:
                raise
            lost += [error.message] if error.reason in _NOT_LISTED_AGAIN else []
            outcome, after = await self._plan(approved=True)  # an approval covers everything, so list everything
        lost += (
            finding.message
            for finding in outcome.findings
            if finding.breaks_property or finding.reason in NEEDS_APPROVAL
        )
        lost += self._lost_with_variables(outcome, after)
        if lost and not self._approved:
            return WAITING, "; ".join(dict.fromkeys(lost))
        old, new = self._app.current, find_app(after, *self._key).current
        is_same = (old.content_secret, old.images) == (new.content_secret, new.images)
        # In a repository of many apps, most commits concern others. They must not push the revisions out.
        if old.commit and is_same and set(outcome.changes.values()) <= {"unchanged"}:
            return APPLIED, f"it changes nothing since revision {old.number}"
        git = followed(self._app)[1]
        if self._repeats_unapplied(git) and git.unapplied_onto != unrelated.deployment_digest(
            self._backend.state, self._app
        ):
            return (
                FAILED,
                "it has the files of an earlier commit that was not applied, and the app was changed by hand since",
            )
        await self._upload()
        await transact(self._backend, self._apply, dry_run=False, alone=ALONE)
        return None

    def _lost_with_variables(self, outcome: Outcome, after: State) -> list[str]:
        """Returns what the commit would empty or open while variables are unset. An unset variable is often optional,
        so it does not count by itself."""
        if not self._given.unset_variables:
            return []
        effects = [f"{variable} would be empty" for variable in emptied(self._backend.state, after, self._app.metadata)]
        effects += (finding.message for finding in outcome.findings if finding.reason == Reason.REACH_WIDENED)
        remedy = "`app follow --env-file FILE` gives the app its variables"
        return [*effects, *self._given.unset_variables, remedy] if effects else []

    def _repeats_unapplied(self, git: AppGitState) -> bool:
        """Returns whether a pushed commit has the same files as the last one that was not applied."""
        return git.pushed and git.unapplied_files == unrelated.files_digest(self._given.content)

    def _request(self, *, approved: bool, dry_run: bool = False) -> app_pb2.ApplyAppRequest:
        """Builds the commit's ApplyApp request, which cannot change what the app follows or take others' resources."""
        return app_pb2.ApplyAppRequest(
            metadata={"namespace": self._key[0], "name": self._key[1]},
            content=self._given.content,
            cause=f"commit {self._commit.id[:12]}",
            commit={"id": self._commit.id, "subject": self._commit.subject, "author": self._commit.author},
            expected_number=self._app.current.number,
            erase_data=approved,
            allow_wider=approved,
            dry_run=dry_run,
            await_images=self._given.await_images,
        )

    async def _plan(self, *, approved: bool) -> tuple[Outcome, State]:
        """Applies the commit as a dry run, and returns its outcome and the resulting state."""
        stage = Stage(self._backend, dry_run=True)
        return await Applying(stage, self._request(dry_run=True, approved=approved)).run(), stage.state

    async def _upload(self) -> None:
        """Stores the commit's uploaded files as config maps. Each is named after its content, so nothing that runs
        changes."""
        for number, upload in enumerate(self._given.uploads):
            upload.metadata.namespace, upload.metadata.labels[APP] = self._key
            if COMPOSE_UPLOAD not in upload.metadata.labels:
                raise InvalidArgument("only the files of a directory can be uploaded", reason="BadAppContent")
            if (self._key[0], upload.metadata.name) not in self._backend.state.table(ConfigMap):
                stage = Stage(self._backend, dry_run=False)
                await stage.call("PutConfigMap", upload)
                for command in stage.commands:
                    await self._backend.write(command, suffix=f"/upload/{number}")

    async def _apply(self, stage: Stage) -> None:
        """Stages the commit's resources, and the record that it was applied."""
        outcome = await Applying(stage, self._request(approved=self._approved), unattended=True).run()
        opened = (str(finding) for finding in outcome.findings if finding.reason == Reason.REACH_OPENED)
        record = self._settled(stage.state, APPLIED, "\n".join([*opened, *outcome.warnings, *self._given.warnings]))
        effects = [printable(found.message, _EFFECT_MAX) for found in outcome.findings if found.reason in _EFFECTS]
        record = replace(record, after=replace(record.after, effects=tuple(effects[:_EFFECTS_MAX])))
        await stage.backend.write(record)

    def _settled(self, state: State, phase: str, message: str) -> RecordAppGit:
        """Returns the command that records the commit's outcome."""
        git = unsettled(find_app(state, *self._key), self._given.epoch, self._commit.id)
        images = {key[:64]: value[:400] for key, value in sorted(self._given.images.items())[:_IMAGES_MAX]}
        after = replace(git, commit=self._commit, phase=phase, message=printable(message), approved="", images=images)
        if phase == APPLIED:
            after = replace(after, unapplied_files="", unapplied_onto="", effects=())
        elif not self._repeats_unapplied(git):
            files, onto = unrelated.files_digest(self._given.content), unrelated.deployment_digest(state, self._app)
            after = replace(after, unapplied_files=files, unapplied_onto=onto)
        return RecordAppGit(*self._key, git, replace(after, fetch_error=""))

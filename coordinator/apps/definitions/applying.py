"""Stages a new revision of an app: its resources, the removal of those that left its source, and its history."""

import dataclasses
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from cloudless.api.v1 import app_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.changes import narrowing, owners
from cloudless.changes.change import CONSOLE, Change, Indexed, Intent, Resource
from cloudless.changes.finding import Finding, Reason
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import audiences, leftovers, members
from cloudless.coordinator.apps.core.history import SEQUENCE_SCHEMA, AddAppRevision, find_app, require_no_update
from cloudless.coordinator.apps.core.images import agreed
from cloudless.coordinator.apps.core.members import Members, Name
from cloudless.coordinator.apps.definitions import (
    contents,
    domain_targets,
    imports,
    mounted_files,
    resources,
    variables,
)
from cloudless.coordinator.apps.definitions.images import with_digests
from cloudless.coordinator.apps.definitions.preflight import check_starts
from cloudless.coordinator.apps.definitions.resources import request_of, shown
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.updates import routes, trial, volumes
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.commands import StartWorkloads
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.network.core.app_networks import lone_networks
from cloudless.coordinator.network.core.taken_down import exists
from cloudless.coordinator.rpc.backend import refuse_violations
from cloudless.coordinator.rpc.call import current as current_call
from cloudless.coordinator.rpc.review import accepted
from cloudless.coordinator.rpc.services.workload.admission import role_in
from cloudless.coordinator.rpc.staging import Stage
from cloudless.coordinator.storage.buckets.state import PutBucket
from cloudless.coordinator.workflows.definitions.state import PutWorkflow
from cloudless.coordinator.workloads.core import stops
from cloudless.core.model import Role, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, RESTRICTED_BY
from cloudless.core.violations import Violation
from cloudless.errors import Conflict, FailedPrecondition
from cloudless.resources.app.git import AppCommit
from cloudless.resources.app.model import SOURCE_TYPES, VERIFYING, App, AppMember, AppRevision, AppSpec, validate_app
from cloudless.resources.app.taken_down import LEFT_DOWN, taken_down
from cloudless.resources.app.updates import AppUpdatePolicy

ALONE: Final = (PutBucket, PutWorkflow)  # see `transact`
_TEXT_MAX: Final = 300  # of each text that a revision keeps


@dataclass(slots=True)
class Outcome:
    changed: str = "unchanged"
    changes: dict[Name, str] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)

    def messages(self) -> list[pb.AppChange]:
        return [pb.AppChange(kind=kind, name=name, changed=changed) for (kind, name), changed in self.changes.items()]


class Applying:
    """Runs one attempt of an ApplyApp. `earlier` is the revision that a rollback returns to. A followed commit
    is `unattended`."""

    def __init__(
        self, stage: Stage, request: pb.ApplyAppRequest, *, earlier: AppRevision | None = None, unattended: bool = False
    ) -> None:
        self._unattended = unattended
        self._stage, self._request, self._earlier = stage, request, earlier
        self._envelope = Envelope.of(stage.backend.keyring)
        self._outcome = Outcome()
        asked = defaults.metadata_of(from_proto(request.metadata, Metadata))
        self._before: App | None = stage.state.table(App).get((asked.namespace, asked.name))
        self._wanted = resources.by_name(request.content, asked)
        self._metadata = self._merged_metadata(asked)
        self._existing = members.resources_in(stage.state, asked.namespace)
        stage.intent = Intent(
            app=self._metadata,
            before=StoredState(stage.before),
            is_rollback=earlier is not None,
            take_over=request.take_over,
            accepts_loss=request.erase_data or (self._before is None and bool(request.images)),  # a restore, as it was
            accepts_reach=request.allow_wider,
            is_commit=earlier is None and request.HasField("commit"),
            from_console=request.cause == CONSOLE,
            last_revision=self._last_workloads,
            unselected={
                (kind, asked.namespace, name)
                for (kind, name), resource in self._wanted.items()
                if kind == "Workload" and resource.HasField("stored")
            },
        )

    async def run(self) -> Outcome:
        """Stages the app, its resources, the removal of leftovers and the new revision, and returns the outcome."""
        request, outcome = self._request, self._outcome
        require_no_update(self._before or App())
        is_by_hand = not (request.HasField("commit") or self._earlier)
        git = self._before.spec.git if self._before and is_by_hand else None
        if self._before is not None and is_by_hand and (git or request.content.source.type == "compose"):
            variables.check(self._metadata.name, git, before=self._current_content(), wanted=request.content)
        await self._put_app()
        self._check_owners()
        own = members.without_one_offs(members.owned(self._existing, self._metadata))
        left = {k: v for k, v in own.items() if k not in self._wanted and not members.is_domain(v)}
        staying = (self._existing[name] for name in self._wanted if name[0] == "Workload" and name in self._existing)
        unmerged = {k: v for k, v in left.items() if k[0] != "Workload" or k[1] not in request.merged}
        orphans = leftovers.orphans(unmerged, staying) if request.keep_orphans else set()
        await self._remove(left, orphans)  # first, so that a renamed service can have its ports and hosts
        try:
            await self._put_resources()
        except Conflict as error:
            if any(kind != "Workload" and f"/{name}" in error.message for kind, name in orphans):
                error.remedy = "that is an orphan of this app; if you renamed its service, add --remove-orphans"
            raise
        moved = await self._follow_with_domains(own)
        await self._start()
        await self._add_revision()
        await self._remove_configuration(left)
        self._plan(moved)
        await self._compare_files()
        if self._before is not None and (request.check_start or not self._stage.dry_run):
            outcome.warnings += await check_starts(self._stage, self._metadata, outcome.changes, request)
        if any(change not in ("unchanged", "orphaned") for change in outcome.changes.values()):
            may_see = partial(current_call().caller.may, Role.VIEWER)
            outcome.warnings += lone_networks(self._stage.state, self._metadata.namespace, self._metadata.name, may_see)
        if git is not None and self._app.current.number != (self._before or App()).current.number:
            replaced = "so the next commit replaces this deployment; to keep it, push it"
            outcome.warnings.append(f"app {self._metadata.name} follows a git repository, {replaced}")
        if self._stage.commands:
            outcome.changed = "created" if self._before is None else "updated"
        for command in audiences.to_remember(self._stage.change, self._stage.state):
            await self._stage.backend.write(command)
        return outcome

    @property
    def _app(self) -> App:
        return find_app(self._stage.state, self._metadata.namespace, self._metadata.name)

    @property
    def _has_no_client(self) -> bool:
        """Returns whether this is a commit or a rollback, whose mounted files no client has compared."""
        return self._earlier is not None or self._request.HasField("commit")

    async def _compare_files(self) -> None:
        """Adds findings and warnings on the mounted files of a commit or a rollback to the outcome."""
        if self._has_no_client and self._stage.commands:
            found = await mounted_files.findings(self._stage, members.workloads_of(self._stage.state, self._metadata))
            # A commit has waited for these. Its notes would outlast them, whereas the app's status does not.
            found = [finding for finding in found if not (self._unattended and finding.breaks_property)]
            if self._earlier is None:  # a commit that waits shows only the messages
                found = [
                    dataclasses.replace(
                        finding, message=f"{finding.message}; once the commit is applied, {finding.remedy}", remedy=""
                    )
                    for finding in found
                ]
            self._outcome.findings += found
            self._outcome.warnings += map(str, found)
        if self._earlier is not None:
            replaced = members.workloads_of(self._stage.before, self._metadata)
            self._outcome.warnings += mounted_files.not_rolled_back(self._request.content, replaced)

    def _merged_metadata(self, asked: Metadata) -> Metadata:
        """Merges the requested metadata into the stored app's, and updates the derived annotations."""
        before = self._before.metadata if self._before else asked
        puts = (request_of(resource) for resource in self._wanted.values() if not resource.HasField("stored"))
        projects = {put.metadata.labels[COMPOSE_PROJECT] for put in puts if COMPOSE_PROJECT in put.metadata.labels}
        is_project = self._request.content.source.type == "compose" and len(projects) == 1
        labels = {**before.labels, **asked.labels, **({COMPOSE_PROJECT: min(projects)} if is_project else {})}
        annotations = {**before.annotations, **asked.annotations}
        if not any(resource.HasField("stored") for name, resource in self._wanted.items() if name[0] == "Workload"):
            annotations.pop(RESTRICTED_BY, None)  # the planner reads it in the state before
        elif self._before is not None:  # the new revision does not list what was deleted by hand
            app = Resource("App", before, self._before)
            if text := narrowing.to_remember(StoredState(self._stage.before), app):
                annotations[RESTRICTED_BY] = text
        annotations.pop(LEFT_DOWN, None)
        if left_down := self._left_down():
            annotations[LEFT_DOWN] = ",".join(left_down)
        return replace(asked, labels=labels, annotations=annotations)

    def _left_down(self) -> list[str]:
        """Returns the parts that were taken down, and that this deployment of the same files leaves out."""
        if self._before is None:
            return []
        state, namespace = self._stage.before, self._before.metadata.namespace
        names = taken_down(self._before, partial(exists, state, namespace)) - {name for _, name in self._wanted}
        with suppress(FailedPrecondition):
            if names:
                source = contents.opened(state, self._envelope, self._before, self._before.current).source
                return sorted(names) if source.files == self._request.content.source.files else []
        return []

    async def _put_app(self) -> None:
        """Validates and stages the app's record, keeping the settings that were made outside its source."""
        request, before = self._request, self._before or App()
        asked = from_proto(request.spec, AppSpec)
        # What was set outside the source survives a deployment that does not mention it.
        spec = replace(asked, updates=asked.updates or before.spec.updates, git=asked.git or before.spec.git)
        if request.content.HasField("updates"):
            spec = replace(spec, updates=from_proto(request.content.updates, AppUpdatePolicy))
        elif before.history and asked.updates is None and self._current_content().HasField("updates"):
            spec = replace(spec, updates=None)  # they have left the source
        violations = list(validate_app(self._metadata, spec))
        if request.content.source.type not in SOURCE_TYPES:
            violations.append(Violation("content.source.type", "unknown type", f"use {', '.join(SOURCE_TYPES)}"))
        if request.pull not in ("", "missing", "always"):
            violations.append(Violation("pull", "unknown policy", "use missing or always"))
        refuse_violations(violations)
        if request.HasField("expected_number") and request.expected_number != before.current.number:
            raise Conflict(
                f"app {self._metadata.name} is at revision {before.current.number}, not {request.expected_number}",
                reason="RevisionMismatch",
                remedy="look at the change with `cloudlessctl app history`, and try again",
            )
        role = role_in(current_call().caller, self._metadata.namespace)
        await self._stage.backend.write(PutApp(self._metadata, spec, before.revision, role))

    def _is_foreign(self, name: Name) -> bool:
        """Returns whether the resource exists and does not belong to this app."""
        record = self._existing.get(name)
        return record is not None and not members.belongs(members.metadata_of(record), self._metadata)

    def _is_shared(self, name: Name) -> bool:
        """Returns whether this is another owner's Compose volume with `name:`, which is used as it is."""
        resource = self._wanted[name]
        is_named = resource.HasField("volume") and COMPOSE_PROJECT not in resource.volume.metadata.labels
        return self._request.content.source.type == "compose" and is_named and self._is_foreign(name)

    def _stated(self, name: Name) -> Resource:
        """Returns a wanted resource with its metadata, but without its spec."""
        return Resource(name[0], defaults.metadata_of(from_proto(request_of(self._wanted[name]).metadata, Metadata)))

    def _check_owners(self) -> None:
        """Refuses to write resources that have another owner. It runs before the writes, whose errors would mislead."""
        written = (
            name
            for name, resource in self._wanted.items()
            if not (resource.HasField("stored") or self._is_shared(name))
        )
        stated = {resource.key: resource for resource in map(self._stated, written)}
        accepted(owners.conflicts(Change(StoredState(self._stage.before), stated, self._stage.intent)))

    async def _follow_with_domains(self, own: Members) -> list[Finding]:
        """Points the app's domains at renamed services, and returns a note for each that has moved."""
        if not any(map(members.is_domain, own.values())):
            return []
        earlier = resources.by_name(self._current_content(), self._metadata)
        moved = await domain_targets.follow(self._stage, own, earlier, self._wanted)
        self._outcome.changes |= {(note.kind, note.name): "updated" for note in moved}
        return moved

    def _plan(self, notes: list[Finding]) -> None:
        """Runs the planner on the staged change, and adds its findings and `notes` to the outcome."""
        stage, outcome, namespace = self._stage, self._outcome, self._metadata.namespace
        left = [(kind, namespace, name) for (kind, name), to in outcome.changes.items() if to in ("kept", "orphaned")]
        shared = [(kind, namespace, name) for kind, name in self._wanted if self._is_shared((kind, name))]
        uploaded = {
            (kind, namespace, name) for (kind, name), resource in self._wanted.items() if resource.HasField("stored")
        }
        rewritten = [
            (kind, namespace, name)
            for (kind, name), to in outcome.changes.items()
            if (kind, to) == ("Secret", "updated")
        ]
        stage.intent = dataclasses.replace(
            stage.intent, left_behind=left, shared=shared, uploaded=uploaded, rewritten=rewritten
        )
        outcome.findings = [*stage.plan(), *notes]
        # For a client that knows no findings.
        outcome.warnings += (str(finding) for finding in outcome.findings if finding.reason != Reason.REACH_OPENED)

    async def _remove(self, left: Members, orphans: set[Name]) -> None:
        """Deletes the leftovers, except for data, configuration and orphans, and records what is kept."""
        current = {(member.kind, member.name) for member in self._app.current.members}
        for name in reversed(resources.in_order(left)):
            if leftovers.is_kept(name, left[name]):
                self._outcome.changes |= {name: "kept"} if name in current else {}
            elif name in orphans:
                self._outcome.changes[name] = "orphaned"
            elif name[0] not in leftovers.CONFIGURATION:
                await self._delete(name)

    async def _delete(self, name: Name) -> None:
        """Stages the deletion of one resource, and records it in the outcome."""
        await resources.delete(self._stage, self._metadata.namespace, name, erase_data=self._request.erase_data)
        self._outcome.changes[name] = "deleted"

    def _labelled(self, name: Name) -> Any:
        """Returns a copy of the resource's put request, with the app's label."""
        given = request_of(self._wanted[name])
        request = type(given)()
        request.CopyFrom(given)
        request.metadata.labels[APP] = self._metadata.name
        for ignored in set(request.DESCRIPTOR.fields_by_name) & {"dry_run", "expected_revision"}:
            request.ClearField(ignored)
        if name not in self._existing and "expected_revision" in request.DESCRIPTOR.fields_by_name:
            request.expected_revision = 0  # another app may create it meanwhile
        if name[0] == "Volume" and name in self._existing and self._has_no_client:
            mounted_files.keep_merged(request, self._existing[name])
        return request

    async def _put_resources(self) -> None:
        """Stages the puts of the revision's resources; raises if stored configuration it needs is gone."""
        stage, changes = self._stage, self._outcome.changes
        written = [name for name, resource in self._wanted.items() if not resource.HasField("stored")]
        workloads = [self._labelled(name) for name in written if name[0] == "Workload"]
        if self._before is not None and self._has_no_client:
            is_commit = stage.intent.is_commit
            mounted_files.add_deletions(stage, self._before, workloads, self._request.content, is_commit=is_commit)
        for name in written:
            if self._is_shared(name):
                changes[name] = "unchanged"
            elif name[0] == "Service":
                changes |= {} if name in changes else await self._put_services(written)
            elif name[0] != "Workload":
                changes[name] = await resources.put(stage, name, self._labelled(name))
            elif name not in changes:
                puts = await resources.workload_commands(stage, workloads)
                puts, warnings = await with_digests(stage, self._app, puts, self._request, self._earlier)
                self._outcome.warnings += warnings
                changes |= await resources.put_workloads(stage, puts, erase_data=self._request.erase_data)
        for name in self._wanted.keys() - written if not self._request.dry_run else ():
            if name[0] in leftovers.CONFIGURATION and name not in self._existing:
                what = f"{shown(name)} is part of this revision, and does not exist"
                raise FailedPrecondition(what, reason="ContentMissing", remedy="apply the app from its source")

    async def _put_services(self, written: list[Name]) -> dict[Name, str]:
        """Writes the services, and returns their changes. One that takes a port from another is written after it."""
        changes, left = {}, [name for name in written if name[0] == "Service"]
        order = list(left)
        while left:
            refused: dict[Name, Conflict] = {}
            for name in left:
                try:
                    changes[name] = await resources.put(self._stage, name, self._labelled(name))
                except Conflict as error:
                    if error.reason != "NodePortInUse":
                        raise
                    refused[name] = error
            if len(refused) == len(left):
                raise refused[left[0]]
            left = list(refused)
        return {name: changes[name] for name in order}

    async def _start(self) -> None:
        """Starts the workloads that the request names, in the same log entry. In a later one, a new one-shot might have
        finished already, and would run twice."""
        stage, namespace, names = self._stage, self._metadata.namespace, tuple(self._request.start)
        for name in (name for name in names if ("Workload", name) not in self._wanted):
            refuse_violations([Violation("start", f"{name[:70]!r} is no workload of the app", "omit it")])
        if names:
            before = stage.state.workloads
            await stage.backend.write(StartWorkloads(namespace, names, stops.USER, rerun=True))
            for name in names:
                is_started = stage.state.workloads[namespace, name] is not before[namespace, name]
                if is_started and self._outcome.changes.get(("Workload", name), "unchanged") == "unchanged":
                    self._outcome.changes["Workload", name] = "started"

    def _last_workloads(self) -> Indexed:
        """Returns the workloads that the app's previous revision specified."""
        content = pb.AppContent()
        with suppress(FailedPrecondition):
            if self._before is not None and self._before.history:
                content = contents.opened(self._stage.before, self._envelope, self._before, self._before.current)
        puts = (resource.workload for resource in content.resources if resource.HasField("workload"))
        stated = (
            defaults.apply(from_proto(put.metadata, Metadata), from_proto(put.spec, WorkloadSpec)) for put in puts
        )
        return Indexed(Resource("Workload", metadata, spec) for metadata, spec in stated)

    def _current_content(self) -> pb.AppContent:
        """Returns the content of the current revision, or an empty one if there is none."""
        with suppress(FailedPrecondition):
            return contents.opened(self._stage.state, self._envelope, self._app, self._app.current)
        return pb.AppContent()

    async def _add_revision(self) -> None:
        """Stages a new revision with its sealed content, unless nothing has changed."""
        request, current, before = self._request, self._app.current, self._current_content()
        # A revision is whole even if this apply names only some services, so that a rollback restores them all.
        known = resources.by_name(before, self._metadata)
        whole = {
            name: known.get(name, resource) if resource.HasField("stored") else resource
            for name, resource in self._wanted.items()
        }
        content = pb.AppContent(source=request.content.source, resources=whole.values())
        if request.content.HasField("updates"):
            content.updates.CopyFrom(request.content.updates)
        owned = members.workloads_of(self._stage.state, self._metadata)
        deployed = [workload for workload in owned if ("Workload", workload.metadata.name) in whole]
        revision = replace(
            current,
            source_type=content.source.type,
            origin=content.source.origin[:_TEXT_MAX],
            members=tuple(AppMember(*name, stored=resource.HasField("stored")) for name, resource in whole.items()),
            images=agreed(deployed),
            commit=self._commit(),
        )
        if revision == current and content == before:
            return
        revision = replace(revision, number=current.number + 1, cause=request.cause[:_TEXT_MAX], actor="")
        backend = self._stage.backend
        revision = await self._on_trial(revision, deployed)
        if content != before:
            put, digest = contents.seal(backend.state, self._envelope, self._metadata, revision.number, content)
            await backend.write(put)
            revision = replace(revision, content_secret=put.secret.metadata.name, content_digest=digest)
        await backend.write(AddAppRevision(self._metadata.namespace, self._metadata.name, revision))
        for command in contents.unused(backend.state, self._metadata):
            await backend.write(command)

    async def _on_trial(self, revision: AppRevision, deployed: list[WorkloadRecord]) -> AppRevision:
        """Stages the previous revision's verdict and the first starts, and returns the new revision with its trial."""
        stage, app = self._stage, self._app
        for command in (
            *trial.last_verdict(stage.before, app),
            *trial.first_starts(stage.before, stage.state, app, deployed),
        ):
            await stage.backend.write(command)
        knows_schema = versions.schema_of_all(stage.state) >= SEQUENCE_SCHEMA
        may_return = knows_schema and self._earlier is None
        if may_return and volumes.protected_volumes(stage.state, app):
            for command in trial.edited_commands(stage.before, deployed):
                await stage.backend.write(command)
        absent = (member for member in app.current.members if (member.kind, member.name) not in self._existing)
        revision = replace(
            revision,
            unattended=self._unattended,
            returns=may_return
            and not self._request.keep_failed
            and trial.can_return(stage.before, self._app, deployed),
            returns_to=self._earlier.number if self._earlier else 0,
            found_absent=tuple(absent) if may_return else (),
        )
        if knows_schema:
            revision = replace(revision, imports=imports.in_use(stage.before, deployed, app.current))
        suspects = revision.watched_routes if app.current.outcome == VERIFYING else ()
        names = routes.watched(stage.before, app.metadata.namespace, stage.change.written, suspects)
        revision = replace(revision, watched_routes=names)
        return trial.on_trial(stage.before, revision, deployed)

    def _commit(self) -> AppCommit | None:
        """Returns the request's git commit with its texts shortened, or None if it has none."""
        if not self._request.HasField("commit"):
            return None
        commit = self._request.commit
        return AppCommit(commit.id[:_TEXT_MAX], commit.subject[:_TEXT_MAX], commit.author[:_TEXT_MAX])

    async def _remove_configuration(self, left: Members) -> None:
        """Deletes the leftover configuration that is unused. What replicas still use goes with a later apply."""
        state = self._stage.state
        used = leftovers.in_use(state, members.resources_in(state, self._metadata.namespace).linked(left), self._app)
        for name, record in left.items():
            if name[0] in leftovers.CONFIGURATION and name not in used and not leftovers.is_kept(name, record):
                await self._delete(name)

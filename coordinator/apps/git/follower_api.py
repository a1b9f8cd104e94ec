"""Implements GitFollowerService. Its callers run on a node, so nothing that they send is trusted."""

import asyncio
import hashlib
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.api.v1 import app_git_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.secrets import consumers
from cloudless.coordinator.access.secrets.access_tokens import refuse_expired
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import members
from cloudless.coordinator.apps.git import rights, workloads
from cloudless.coordinator.apps.git.applying import CommitApplying, commit_of, outdated, printable, unsettled
from cloudless.coordinator.apps.git.state import RecordAppGit, followed
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import GIT_FOLLOWER
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.services.channels import start_message
from cloudless.coordinator.rpc.services.image.images import import_image
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.core.model import Node
from cloudless.core.replacing import replace
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.secret import SecretRecord, is_expired
from cloudless.core.spec import all_containers
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.errors import FailedPrecondition, InvalidArgument, PermissionDenied
from cloudless.git_follower.names import NAME
from cloudless.resources.app import git as model
from cloudless.resources.app.git import AppCommit, AppGitState
from cloudless.resources.app.model import App

BuiltImageStream = GrpcMessageStream[pb.ImportBuiltImageResponse, pb.ImportBuiltImageRequest]

WAIT_S: Final = 50.0
NODES_MAX: Final = 16  # that get a built image at once; others fetch it from these
_LOOK_S: Final = 0.5
_SELECTOR_MAX: Final = 16
_HEX: Final = re.compile("[0-9a-f]{16,64}")


def opened(backend: Backend, namespace: str, name: str) -> Mapping[str, bytes]:
    """Decrypts the values of a secret that an app's source names. Raises FailedPrecondition."""
    record = backend.state.table(SecretRecord).get((namespace, name))
    if record is None:
        raise FailedPrecondition(f"secret {name} does not exist", reason="SecretMissing")
    if not consumers.admits(record.secret, NAME):
        raise FailedPrecondition(f"{NAME} is not an audience of secret {name}", reason="SecretWrongAudience")
    refuse_expired(record.secret, now_ms=backend.clock.now_ms())
    return Envelope.of(backend.keyring).open(record)


class Followers(BaseHandlers):
    """Serves the calls of followers and build jobs. The caller's `claims` are its replica."""

    def _apps(self, state: State) -> dict[str, App]:
        """Returns the apps that the calling replica may work on now, by name."""
        replica, found = current().caller.claims, {}
        spec = state.spec_of(replica)
        is_follower = spec is not None and workloads.is_follower(spec)
        for (namespace, name), app in state.table(App).items() if spec else ():
            if namespace == replica.namespace:
                with suppress(FailedPrecondition):
                    rights.owner_bindings(state, app)
                    if is_follower or (spec and workloads.is_build_of(spec, app)):
                        found[name] = app
        return found

    def _app(self, state: State, name: str) -> App:
        """Returns the named app among those of the calling follower, and notes it for the audit."""
        if (app := self._apps(state).get(name)) is None:
            raise outdated()
        note_for_audit(namespace=app.metadata.namespace, resource=f"app/{name}")
        return app

    async def WaitForGitWork(self, request: pb.WaitForGitWorkRequest, context: object) -> pb.WaitForGitWorkResponse:
        """Returns the follower's work once it differs from the known version, or after a timeout."""
        seen: State | None = None
        now_ms = self._backend.clock.now_ms()
        for _ in range(int(WAIT_S / _LOOK_S)):
            if (state := self._backend.state) is not seen:
                seen, apps = state, self._apps(state)
                response = pb.WaitForGitWorkResponse(work=[_work(state, apps[name], now_ms) for name in sorted(apps)])
                response.version = hashlib.sha256(response.SerializeToString(deterministic=True)).hexdigest()
                if response.version != request.known_version:
                    break
            await asyncio.sleep(_LOOK_S)
        return response

    async def GetGitSecrets(self, request: pb.GetGitSecretsRequest, context: object) -> pb.GetGitSecretsResponse:
        """Returns the decrypted git credentials and `.env` file of the app's source."""
        app, response = self._app(self._backend.state, request.app), pb.GetGitSecretsResponse()
        namespace, (source, _) = app.metadata.namespace, followed(app)
        if source.credentials_secret:
            values = opened(self._backend, namespace, source.credentials_secret)
            wanted = (model.TOKEN, model.USERNAME, model.SSH_KEY)
            response.credentials.update({key: values[key] for key in wanted if key in values})
        if source.env_secret:
            if model.ENV not in (values := opened(self._backend, namespace, source.env_secret)):
                raise FailedPrecondition(f"secret {source.env_secret} has no key .env", reason="SecretKeyMissing")
            response.env = values[model.ENV]
        return response

    async def GetGitDeployment(
        self, request: pb.GetGitDeploymentRequest, context: object
    ) -> pb.GetGitDeploymentResponse:
        """Returns what a build needs: adopted names, reusable images, target nodes and the architecture."""
        from cloudless.deploy import compose_apps  # the parser's packages are slow to import
        from cloudless.manifest.compose_model import ComposeModel

        state = self._backend.state
        app, node = self._app(state, request.app), state.nodes[current().caller.claims.node_id]
        content = {"services": {name: {"image": image} for name, image in request.services.items()}}
        project = ComposeModel(_project(app), True, Path(), frozenset(), content, (), {}, {})
        namespace, git = app.metadata.namespace, followed(app)[1]
        # Nodes remove the images that nothing uses, and that no kept revision names.
        used = {
            container.image
            for workload in members.workloads_of(state, app.metadata)
            for container in all_containers(workload.spec)
        }
        used.update(name for revision in app.history for name in revision.references)
        return pb.GetGitDeploymentResponse(
            adopted=compose_apps.adopted_names(_Deployed(state, namespace), namespace, project, app),
            images={key: image for key, image in git.images.items() if git.approved or image.split()[-1] in used},
            nodes=_image_nodes(state, node),
            architecture=node.device.arch,
        )

    async def ReportGitProgress(
        self, request: pb.ReportGitProgressRequest, context: object
    ) -> pb.ReportGitProgressResponse:
        """Stores a follower's progress and returns the git state; raises if the epoch has changed."""

        def record(state: State) -> RecordAppGit:
            """Builds the command that stores the reported progress in the app's git status."""
            app = self._app(state, request.app)
            return RecordAppGit(app.metadata.namespace, request.app, followed(app)[1], _after(state, app, request))

        await self._backend.store.read_barrier()
        await self._backend.write_prepared(record)
        git = followed(self._app(self._backend.state, request.app))[1]
        if git.epoch != request.epoch:  # the caller would combine it with the earlier settings
            raise outdated()
        return pb.ReportGitProgressResponse(state=to_proto(git, app_git_pb2.AppGitState))

    async def ApplyGitCommit(self, request: pb.ApplyGitCommitRequest, context: object) -> pb.ApplyGitCommitResponse:
        await self._backend.store.read_barrier()
        await CommitApplying(self._backend, self._app(self._backend.state, request.app), request).run()
        return pb.ApplyGitCommitResponse()

    async def ImportBuiltImage(self, stream: BuiltImageStream, context: object) -> None:
        """Streams a built image to a permitted node, and refuses unless the app is being built."""
        start, state = await start_message(stream, "ImportBuiltImage"), self._backend.state
        name, _, tag = start.reference.partition(":")
        app, node = self._app(state, name), state.nodes[current().caller.claims.node_id]
        if followed(app)[1].phase != model.BUILDING or start.node_id not in _image_nodes(state, node):
            raise PermissionDenied("this node does not get an image of this app now", reason="NotBuilding")
        if not _HEX.fullmatch(tag):
            raise InvalidArgument("reference must be APP:HASH", reason="BadReference")
        reference = f"{BUILT_REGISTRY}/{app.metadata.namespace}/{name}:{tag}"
        await import_image(self._backend, stream, start.node_id, reference, pb.ImportBuiltImageResponse)


def _project(app: App) -> str:
    return app.metadata.labels.get(COMPOSE_PROJECT, app.metadata.name)


def _work(state: State, app: App, now_ms: int) -> pb.GitWork:
    """Returns the message that describes a followed app to its follower."""
    namespace, (source, git) = app.metadata.namespace, followed(app)
    names = source.credentials_secret, source.env_secret
    secrets = (state.table(SecretRecord).get((namespace, name)) for name in names)
    return pb.GitWork(
        namespace=namespace,
        app=app.metadata.name,
        project=_project(app),
        source=to_proto(source, app_git_pb2.AppGitSource),
        state=to_proto(replace(git, images={}, message=""), app_git_pb2.AppGitState),
        secrets_version=repr(
            [record and (record.secret.revision, is_expired(record.secret, now_ms=now_ms)) for record in secrets]
        ),
    )


def _after(state: State, app: App, report: pb.ReportGitProgressRequest) -> AppGitState:
    """Returns the app's git state after a follower's report. Raises FailedPrecondition if that is outdated."""
    git, news = followed(app)[1], report.WhichOneof("news")
    if git.epoch != report.epoch:
        raise outdated()
    if news == "fetch_error":
        return replace(git, fetch_error=printable(report.fetch_error))
    if news == "host_key":  # only a user replaces a pinned key
        is_known = not git.host_key or report.host_key in followed(app)[0].host_keys
        return replace(git, host_key=printable(report.host_key, 60)) if is_known else git
    if news == "found" and _HEX.fullmatch(report.found):
        if report.commit.id != git.commit.id:
            raise outdated()
        pushed = git.commit.id not in ("", report.found)
        return replace(
            git, commit=AppCommit(report.found), pushed=pushed, phase=model.FETCHING, message="", approved=""
        )
    git = replace(unsettled(app, report.epoch, report.commit.id), commit=commit_of(report.commit), fetch_error="")
    if news == "needs_build":
        stated = sorted(report.build_for.items())[:_SELECTOR_MAX]
        return replace(git, phase=model.BUILDING, build_for={printable(k): printable(v) for k, v in stated})
    if news == "failure":
        return replace(git, phase=model.FAILED, message=printable(report.failure), approved="")
    raise InvalidArgument("the report has no valid news", reason="FieldRequired")


def _image_nodes(state: State, own: Node) -> list[str]:
    """Returns the nodes that get a built image: `own`, and the ready containerd nodes of its architecture."""
    others = (
        node.id
        for node in state.nodes.values()
        if node is not own and node.device.arch == own.device.arch and state.is_ready(node.id)
        if any(runtime.available and runtime.name == "containerd" for runtime in node.device.runtimes)
    )
    return [own.id, *sorted(others)][:NODES_MAX]


class _Deployed:
    """Implements `cloudless.deploy.Deployed` for one namespace. Stored records have the fields of the API's."""

    def __init__(self, state: State, namespace: str) -> None:
        self._resources = members.resources_in(state, namespace)

    def listed(self, kind: str, keys: Iterable[tuple[str, str]], label: str) -> list[Any]:
        return [record for name, record in self._resources.items() if name[0] == kind]

    def note(self, text: str) -> None:
        """Discards the note, because nobody is there to read it."""


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["GitFollowerService"],
    Followers,
    (
        Method("WaitForGitWork", GIT_FOLLOWER, READ, None),
        Method("GetGitSecrets", GIT_FOLLOWER, READ, None, audit=Audit.SECRET),
        Method("GetGitDeployment", GIT_FOLLOWER, READ, None),
        Method("ReportGitProgress", GIT_FOLLOWER, WRITE, None, audit=Audit.DENIALS),  # the app's events record these
        Method("ApplyGitCommit", GIT_FOLLOWER, WRITE, None),
        Method("ImportBuiltImage", GIT_FOLLOWER, READ, None, audit=Audit.CALLS),
    ),
)

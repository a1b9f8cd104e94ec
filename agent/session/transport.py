"""Carries the agent's streams over gRPC: the session and its channels share one HTTP/2 connection to a coordinator."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import grpc
import grpc.aio

from cloudless.agent.images.reference import PullSecrets
from cloudless.aio.clock import Clock
from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import first_done, outcome
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1 import session_pb2_grpc, step_job_pb2_grpc, volume_task_pb2_grpc
from cloudless.api.v1.convert import to_proto
from cloudless.core.containers.last_lines import LastLines
from cloudless.core.nodes.offline_boot import USES_MAX
from cloudless.core.storage.bucket_access import REPLICA_KEY_PREFIX
from cloudless.core.syntax.registry_credentials import Credential
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity.channel import SESSION_OPTIONS, error_from_rpc, open_channel, write_to
from cloudless.identity.credentials import Credentials

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.v1 import site_pb2_grpc


_CLOSE_TIMEOUT_S = 2.0
_CHANNEL_LINGER_S = 3600.0  # the reader of a channel may be a pager or a slow disk
_RENEWAL_TIMEOUT_S = 15.0
_SECRET_DATA_TIMEOUT_S = 20.0  # 1 MiB over a slow link
_ARTIFACT_TIMEOUT_S = 120.0  # several parts of 1 MiB share a slow link
_SITE_TIMEOUT_S = 25.0  # the proxy waits 30 s for its checker
_APPEND_LOGS_TIMEOUT_S = 90.0
_SECRETS_TIMEOUT_S = 4.0  # below the registry timeout that applies to a start from a cached image


class Connection:
    """Connects to one coordinator under one certificate, and closes with its last stream. `target` is dialled in place
    of the address, and `on_error` sees the error of every failed call."""

    def __init__(
        self,
        address: str,
        credentials: Credentials,
        clock: Clock,
        *,
        target: str = "",
        on_error: Callable[[CloudlessError], object] = lambda _: None,
    ) -> None:
        self.address = address
        self._on_error = on_error
        self._credentials = credentials
        self._clock = clock
        self._channel = open_channel(target or address, credentials, options=SESSION_OPTIONS)
        self._streams = 0
        self._closed = False
        self._stubs: dict[str, Any] = {}
        self._stub = session_pb2_grpc.SessionServiceStub(self._channel)  # type: ignore[no-untyped-call]

    def connect(self) -> GrpcStream[pb.ConnectRequest, pb.ConnectResponse]:
        """Returns the session's stream, which opens with its first message."""
        return self._open(self._stub.Connect)

    def channel(self) -> GrpcStream[pb.ChannelRequest, pb.ChannelResponse]:
        """Opens a logs, exec or import stream on the session's connection."""
        return self._open(self._stub.Channel, linger_s=_CHANNEL_LINGER_S)

    def fetch_blob(self) -> GrpcStream[pb.FetchBlobRequest, pb.FetchBlobResponse]:
        """Opens a stream that fetches an image blob from another node."""
        return self._open(self._stub.FetchBlob)

    def reach_replica(self) -> GrpcStream[pb.ReachReplicaRequest, pb.ReachReplicaResponse]:
        """Opens a stream that connects to a replica on another node."""
        return self._open(self._stub.ReachReplica)

    def reach_volume_copy(self) -> GrpcStream[pb.ReachVolumeCopyRequest, pb.ReachVolumeCopyResponse]:
        """Opens a stream to the node that receives a volume's round."""
        return self._open(self._stub.ReachVolumeCopy)

    async def renew(self, csr_der: bytes) -> tuple[bytes, int, tuple[str, ...]]:
        """Returns a new certificate chain (PEM), its expiry (wall clock ms), and the enrollment addresses for a device
        whose certificate has expired. Raises the coordinator's error."""
        request = pb.RenewCertificateRequest(csr_der=csr_der)
        answer = await self._ask(self._stub.RenewCertificate, request, timeout_s=_RENEWAL_TIMEOUT_S)
        return answer.certificate_chain_pem.encode(), answer.expires_at_ms, tuple(answer.enroll_addresses)

    async def held_images(self, references: Sequence[str]) -> Sequence[str]:
        return list((await self._ask(self._stub.ListHeldImages, pb.ListHeldImagesRequest(references=references))).held)

    async def imported_image(self, reference: str) -> pb.GetImportedImageResponse:
        """Asks the coordinator for its record of the image imported under this reference."""
        request = pb.GetImportedImageRequest(reference=reference)
        answer: pb.GetImportedImageResponse = await self._ask(self._stub.GetImportedImage, request)
        return answer

    async def read_release(self, request: pb.ReadReleaseRequest) -> pb.ReadReleaseResponse:
        answer: pb.ReadReleaseResponse = await self._ask(self._stub.ReadRelease, request, timeout_s=_ARTIFACT_TIMEOUT_S)
        return answer

    async def pull_credentials(self, secrets: PullSecrets) -> Mapping[str, Credential]:
        """Fetches the credentials in these secrets, by registry. Raises the coordinator's error: NotFound
        (SecretMissing), PermissionDenied."""
        request = pb.GetPullCredentialsRequest(namespace=secrets.namespace, secrets=secrets.names)
        answer = await self._ask(self._stub.GetPullCredentials, request)
        found: dict[str, Credential] = {}
        for entry in answer.credentials:
            found.setdefault(entry.registry, Credential(entry.username, entry.password, entry.identity_token))
        return found

    async def secret(self, namespace: str, name: str, replica_id: str) -> pb.GetSecretDataResponse:
        """Fetches a secret's data for a replica. Raises as `pull_credentials` does."""
        request = pb.GetSecretDataRequest(namespace=namespace, name=name, replica_id=replica_id)
        answer: pb.GetSecretDataResponse = await self._ask(
            self._stub.GetSecretData, request, timeout_s=_SECRET_DATA_TIMEOUT_S
        )
        return answer

    async def secret_revisions(self, uses: Sequence[tuple[str, str, str]]) -> list[int]:
        """Fetches the revision of each secret in `uses`, whose items are the arguments of `secret`."""
        found: list[int] = []
        for at in range(0, len(uses), USES_MAX):
            request = pb.GetSecretRevisionsRequest()
            for namespace, name, replica_id in uses[at : at + USES_MAX]:
                request.secrets.add(namespace=namespace, name=name, replica_id=replica_id)
            found += (await self._ask(self._stub.GetSecretRevisions, request)).revisions
        return found

    async def replica_token(self, replica_id: str) -> tuple[str, int]:
        """Returns a service account token and its lifetime in ms. Raises NotFound (ServiceAccountMissing),
        PermissionDenied."""
        from cloudless.api.v1 import auth_pb2, auth_pb2_grpc  # most nodes never need these modules

        stub = auth_pb2_grpc.ReplicaTokenServiceStub(self._channel)  # type: ignore[no-untyped-call]
        answer = await self._ask(stub.IssueReplicaToken, auth_pb2.IssueReplicaTokenRequest(replica_id=replica_id))
        return answer.bearer_token, answer.ttl_ms

    async def volume_task(self, method: str, request: Any) -> Any:
        """Calls a method of VolumeTaskService."""
        stub = volume_task_pb2_grpc.VolumeTaskServiceStub(self._channel)  # type: ignore[no-untyped-call]
        return await self._ask(getattr(stub, method), request, timeout_s=_SECRET_DATA_TIMEOUT_S)

    async def step_job(self, method: str, request: Any) -> Any:
        """Calls a method of StepJobService."""
        stub = step_job_pb2_grpc.StepJobServiceStub(self._channel)  # type: ignore[no-untyped-call]
        return await self._ask(getattr(stub, method), request, timeout_s=_SECRET_DATA_TIMEOUT_S)

    async def batch(self, service: str, method: str, request: Any) -> Any:
        """Calls a method of BatchService or ArtifactService."""
        from cloudless.api.v1 import artifact_pb2_grpc, batch_pb2_grpc  # most nodes never need these modules

        if service not in self._stubs:
            stubs: dict[str, Any] = {
                "Batch": batch_pb2_grpc.BatchServiceStub,
                "Artifact": artifact_pb2_grpc.ArtifactServiceStub,
            }
            self._stubs[service] = stubs[service](self._channel)
        timeout_s = _ARTIFACT_TIMEOUT_S if service == "Artifact" else _SECRET_DATA_TIMEOUT_S
        return await self._ask(getattr(self._stubs[service], method), request, timeout_s=timeout_s)

    async def site(self, method: str, request: Any) -> Any:
        """Calls a method of SiteService."""
        return await self._ask(getattr(self._sites, method), request, timeout_s=_SITE_TIMEOUT_S)

    def reach_console(self) -> GrpcStream[Any, Any]:
        return self._open(self._sites.ReachConsole)

    @property
    def _sites(self) -> site_pb2_grpc.SiteServiceStub:
        """Returns a gRPC stub of the site service on this connection."""
        from cloudless.api.v1 import site_pb2_grpc  # most nodes never need it

        return site_pb2_grpc.SiteServiceStub(self._channel)  # type: ignore[no-untyped-call]

    async def append_logs(self, request: Any) -> Any:
        from cloudless.api.v1 import replica_log_pb2_grpc  # most nodes never need it

        stub = replica_log_pb2_grpc.LogServiceStub(self._channel)  # type: ignore[no-untyped-call]
        return await self._ask(stub.AppendLogs, request, timeout_s=_APPEND_LOGS_TIMEOUT_S)

    async def save_last_lines(self, items: Sequence[LastLines]) -> None:
        from cloudless.api.v1 import last_lines_pb2, last_lines_pb2_grpc  # needed only after a failure

        stub = last_lines_pb2_grpc.LastLinesServiceStub(self._channel)  # type: ignore[no-untyped-call]
        request = last_lines_pb2.SaveLastLinesRequest(
            items=[to_proto(item, last_lines_pb2.LastLines) for item in items]
        )
        await self._ask(stub.SaveLastLines, request, timeout_s=_SECRET_DATA_TIMEOUT_S)

    async def bucket_key(self, replica_id: str) -> tuple[str, str]:
        """Returns the id and secret of a replica's S3 access key. Raises as `bucket_secret` does."""
        return REPLICA_KEY_PREFIX + replica_id, await self.bucket_secret(REPLICA_KEY_PREFIX + replica_id)

    async def bucket_secret(self, access_key_id: str) -> str:
        """Fetches the secret of an S3 access key. Raises NotFound (NoSuchBucket, InvalidAccessKeyId)."""
        from cloudless.api.v1 import s3_gateway_pb2, s3_gateway_pb2_grpc  # most nodes never need these modules

        stub = s3_gateway_pb2_grpc.S3GatewayServiceStub(self._channel)  # type: ignore[no-untyped-call]
        request = s3_gateway_pb2.ResolveAccessKeyRequest(access_key_id=access_key_id)
        answer = await self._ask(stub.ResolveAccessKey, request, timeout_s=_SECRET_DATA_TIMEOUT_S)
        return str(answer.secret_access_key)

    async def _ask(self, method: Any, request: Message, *, timeout_s: float = _SECRETS_TIMEOUT_S) -> Any:
        """Makes one unary call and returns its response, with gRPC's failures as CloudlessError."""
        try:
            return await method(request, timeout=timeout_s)
        except grpc.aio.AioRpcError as error:
            raise self.explain(error) from None
        except grpc.aio.BaseError as error:
            raise _refused(error) from None
        except asyncio.CancelledError:
            # gRPC also raises this when the connection closes during the call, as when the session switches links.
            task = asyncio.current_task()
            if task is None or task.cancelling():
                raise
            raise Unavailable(f"the connection to {self.address} was closed", reason="StreamClosed") from None

    def explain(self, error: grpc.aio.AioRpcError) -> CloudlessError:
        """Converts a failed call to a CloudlessError, and passes that to `on_error`."""
        explained = error_from_rpc(error, credentials=self._credentials, now_ms=self._clock.now_ms())
        self._on_error(explained)
        return explained

    def _open(self, method: Any, *, linger_s: float | None = None) -> GrpcStream[Any, Any]:
        """Starts a streaming call and counts it, or raises Unavailable if the connection is closed."""
        if self._closed:
            raise Unavailable(f"the connection to {self.address} is closed", reason="StreamClosed")
        self._streams += 1
        return GrpcStream(method(), self, linger_s=linger_s)

    async def release(self) -> None:
        """Counts a stream as ended, and closes the connection after the last one."""
        self._streams -= 1
        if self._streams <= 0:
            self._closed = True
            await self._channel.close()


class GrpcStream[Out, In]:
    """Implements `MessageStream` over one bidirectional call. `close` waits `linger_s` for the peer to read the sent
    data; by default, and in a task that is cancelled, it waits briefly."""

    def __init__(self, call: Any, connection: Connection, *, linger_s: float | None = None) -> None:
        self._call = call
        self.connection = connection
        self._linger_s = linger_s
        self._closed = False
        self._reading: asyncio.Task[Any] | None = None
        self._writing: asyncio.Task[None] | None = None

    async def send(self, message: Out) -> None:
        """Writes the message after any earlier write; the write continues if the caller is cancelled."""
        # As with a read, the write outlives a cancelled caller.
        if self._writing is not None:
            await first_done(self._writing)
        if self._closed:
            raise Unavailable("the stream is closed", reason="StreamClosed")
        self._writing = asyncio.ensure_future(write_to(self._call, message))
        try:
            await outcome(self._writing)
        except asyncio.CancelledError:
            if (task := asyncio.current_task()) is None or task.cancelling():
                raise
            raise Unavailable("the stream is closed", reason="StreamClosed") from None
        except grpc.aio.AioRpcError as error:
            raise self.connection.explain(error) from None
        except asyncio.InvalidStateError:
            raise await self._end() from None
        except grpc.aio.BaseError as error:
            raise _refused(error) from None

    async def receive(self) -> In | None:
        """Returns the next message, or None at a clean end; a cancelled read loses no message."""
        # gRPC cancels the whole call when a read is cancelled. So the read outlives a cancelled caller, and the next
        # caller gets its message.
        if self._reading is None:
            self._reading = asyncio.ensure_future(self._call.read())
        try:
            message = await outcome(self._reading)
        except asyncio.CancelledError:
            if not self._reading.cancelled():
                raise
            self._reading = None
            raise await self._end() from None
        except grpc.aio.AioRpcError as error:
            raise self.connection.explain(error) from None
        except asyncio.InvalidStateError:
            raise await self._end() from None
        except grpc.aio.BaseError as error:
            raise _refused(error) from None
        self._reading = None
        if message is not grpc.aio.EOF:
            return message  # type: ignore[no-any-return]
        if await self._call.code() is grpc.StatusCode.OK:
            return None
        raise await self._end()

    async def _end(self) -> CloudlessError:
        """Returns the error that ended the call, which gRPC provides only on request."""
        if await self._call.code() is grpc.StatusCode.OK:  # the peer finished normally
            return Unavailable("the peer closed the stream", reason="StreamClosed")
        status = grpc.aio.AioRpcError(
            await self._call.code(),
            await self._call.initial_metadata(),
            await self._call.trailing_metadata(),
            details=await self._call.details(),
        )
        return self.connection.explain(status)

    async def close(self) -> None:
        """Half-closes, waits for the peer to read the sent data, then cancels the call, which discards the rest."""
        if self._closed:
            return
        self._closed = True
        is_cancelled = (task := asyncio.current_task()) is not None and task.cancelling()
        try:
            with contextlib.suppress(grpc.RpcError, grpc.aio.BaseError, asyncio.InvalidStateError, TimeoutError):
                async with asyncio.timeout(self._linger_s if self._linger_s and not is_cancelled else _CLOSE_TIMEOUT_S):
                    if self._writing is not None:
                        await first_done(self._writing)
                    await self._call.done_writing()
                    await self._call.code()
        finally:
            self._call.cancel()
            await cancel_all(task for task in (self._reading, self._writing) if task is not None)
            self._writing = None  # its error references this stream
            await self.connection.release()


def _refused(error: grpc.aio.BaseError) -> Unavailable:
    """Converts an error of gRPC's core that is not an RpcError, as raised on a call whose connection has closed."""
    return Unavailable(f"the stream broke: {error}", reason="StreamBroken")


async def channel_of(session: object) -> GrpcStream[pb.ChannelRequest, pb.ChannelResponse]:
    """Opens a channel's stream on the connection of the session that has requested it."""
    assert isinstance(session, GrpcStream)
    return session.connection.channel()

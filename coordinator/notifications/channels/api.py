"""Implements NotificationChannelService. Its requests carry URLs; its responses never do."""

from typing import Final

from cloudless.api.v1 import notification_pb2 as pb
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.state import State
from cloudless.coordinator.notifications.channels import state as commands
from cloudless.coordinator.notifications.channels import target as targets
from cloudless.coordinator.notifications.channels.failures import NOT_DELIVERED
from cloudless.coordinator.notifications.channels.sender import Sender
from cloudless.coordinator.notifications.channels.state import no_channel
from cloudless.coordinator.notifications.core.channel import (
    Message,
    NotificationChannel,
    NotificationChannelSpec,
    channels_of,
    find_channel,
    validate_channel,
)
from cloudless.coordinator.rpc.access import CLUSTER_ADMIN, CLUSTER_VIEWER
from cloudless.coordinator.rpc.backend import Backend, derived_id, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.request_reading import check_parts, expected_revision
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, Corrupt, FailedPrecondition
from cloudless.notifications.services import HEARTBEAT, WEBHOOK

_PARTS_MAX: Final = 1000


class Channels:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope.of(backend.keyring)
        self._sender = Sender(backend)

    async def PutNotificationChannel(
        self, request: pb.PutNotificationChannelRequest, context: object
    ) -> pb.PutNotificationChannelResponse:
        """Creates or updates a channel with its sealed URL, and returns a webhook's signing secret."""
        check_parts(request, _PARTS_MAX)
        name, url, spec = request.name, request.url.strip(), from_proto(request.spec, NotificationChannelSpec)
        refuse_violations(validate_channel(name, spec))
        expected = expected_revision(request)
        wanted = NotificationChannel(Metadata(name, ""), spec)
        if url:
            service = targets.service_name(url, heartbeat=bool(spec.heartbeat_interval_ms))
            wanted = replace(wanted, service=service, address=await self._sender.address_of(url))
        # As for secrets: a migration of the master key may have begun.
        await self._backend.store.read_barrier()
        result = await self._backend.write_prepared(lambda state: self._put(state, wanted, url, expected))
        state = self._backend.state
        stored = find_channel(state, name)  # another call may have changed it since
        target = self._stored_target(state, name) if url and stored else None
        return pb.PutNotificationChannelResponse(
            channel=to_proto(stored or wanted, pb.NotificationChannel),
            changed=result.changed,
            signing_secret=target.signing_secret if target and target.url == url else "",
        )

    def _put(
        self, state: State, wanted: NotificationChannel, url: str, expected: int | None
    ) -> commands.PutNotificationChannel:
        """Builds the command that creates or updates a channel, and seals its URL if that is new."""
        name, before = wanted.name, find_channel(state, wanted.name)
        if before is not None and expected == 0:
            remedy = "use another name, or `cloudlessctl notify set` to change it"
            raise AlreadyExists(f"channel {name} already exists", reason="ChannelExists", remedy=remedy)
        expect_revision(before, expected, resource=f"channel {name}")
        stored = self._stored_target(state, name) if url and before else None
        same_url = stored is not None and stored.url == url
        if url and not (before and same_url and before.service == wanted.service):
            target = targets.Target(url, targets.new_signing_secret() if wanted.service == WEBHOOK else "")
            sealed = targets.seal(state, self._envelope, name, target)
            return commands.PutNotificationChannel(wanted, sealed, before.revision if before else 0)
        if before is None:
            raise targets.bad_url(f"channel {name} does not exist, and a new one needs a URL", "")
        if (before.service == HEARTBEAT) != bool(wanted.spec.heartbeat_interval_ms):
            raise targets.bad_url("a change between a heartbeat and messages needs a URL", "give the URL again")
        return commands.PutNotificationChannel(replace(before, spec=wanted.spec), None, before.revision)

    def _stored_target(self, state: State, name: str) -> targets.Target | None:
        """Returns the channel's decrypted target, or None if it cannot be decrypted."""
        try:
            return targets.target_of(state, self._envelope, name)
        except Corrupt:  # a new URL repairs it
            return None

    async def ListNotificationChannels(
        self, request: pb.ListNotificationChannelsRequest, context: object
    ) -> pb.ListNotificationChannelsResponse:
        channels = channels_of(self._backend.state)
        return pb.ListNotificationChannelsResponse(
            channels=[to_proto(channel, pb.NotificationChannel) for channel in channels]
        )

    async def DeleteNotificationChannel(
        self, request: pb.DeleteNotificationChannelRequest, context: object
    ) -> pb.DeleteNotificationChannelResponse:
        await self._backend.write(commands.DeleteNotificationChannel(_checked(request.name)))
        return pb.DeleteNotificationChannelResponse()

    async def TestNotificationChannel(
        self, request: pb.TestNotificationChannelRequest, context: object
    ) -> pb.TestNotificationChannelResponse:
        """Sends a test message to the channel, or pings it if it is a heartbeat, and raises on failure."""
        if (channel := find_channel(self._backend.state, _checked(request.name))) is None:
            raise no_channel(request.name)
        message = Message(
            id=derived_id("test"),
            type="test",
            title=f"Test of channel {channel.name}",
            body=f"Notifications of the fabric {self._backend.trust_domain} arrive here. "
            f"This test was sent by {current().caller.actor}.",
        )
        try:
            await (self._sender.ping(channel) if channel.service == HEARTBEAT else self._sender.send(channel, message))
        except FailedPrecondition as error:
            raise FailedPrecondition(
                f"channel {channel.name} failed: {error.message}",
                reason=NOT_DELIVERED,
                remedy=f"check the server, or correct the URL with `cloudlessctl notify set {channel.name} --url -`",
            ) from None
        return pb.TestNotificationChannelResponse()


def _checked(name: str) -> str:
    """Returns the name. Raises InvalidArgument if it is not a valid channel name."""
    refuse_violations(validate_channel(name, NotificationChannelSpec()))
    return name


_PATH: Final = "/v1/notification-channels"
SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["NotificationChannelService"],
        Channels,
        (
            # The coordinators call a channel's address, so only admins of the whole fabric choose one.
            Method("PutNotificationChannel", CLUSTER_ADMIN, WRITE, f"PUT {_PATH}/{{name}}"),
            Method("ListNotificationChannels", CLUSTER_VIEWER, READ, f"GET {_PATH}"),
            Method("DeleteNotificationChannel", CLUSTER_ADMIN, WRITE, f"DELETE {_PATH}/{{name}}"),
            Method(
                "TestNotificationChannel",
                CLUSTER_ADMIN,
                READ,
                f"POST {_PATH}/{{name}}:test",
                audit=Audit.CALLS,
                at_most_once=True,
            ),
        ),
    ),
)

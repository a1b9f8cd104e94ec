"""Authenticates to etcd with a user name and password. The token is sent with each call until etcd rejects it."""

import asyncio
from pathlib import Path
from typing import Any, Final

import grpc
import grpc.aio

from cloudless.coordinator.etcd.api import rpc_pb2 as pb
from cloudless.coordinator.etcd.api import rpc_pb2_grpc
from cloudless.errors import InvalidArgument, Unavailable

stubs: Any = rpc_pb2_grpc  # the generated stubs have no type annotations
Metadata = tuple[tuple[str, str], ...]

# The token expired, the etcd member restarted, permissions changed, or authentication was just enabled.
_OUTDATED: Final = ("invalid auth token", "revision of auth store is old", "user name is empty")
_NOT_ENABLED: Final = "authentication is not enabled"
_WRONG: Final = "authentication failed"
_PAUSE_S: Final = 5.0  # etcd's password check is deliberately slow


class Authenticator:
    """Holds the authentication state of one client. Does nothing without a user name."""

    def __init__(self, username: str, password_file: Path) -> None:
        """Raises InvalidArgument (BadSetting) if only one argument is set, or the password file is unreadable."""
        if bool(username) != (password_file != Path()):
            raise InvalidArgument(
                "store.etcd.username and password_file must be set together",
                reason="BadSetting",
                remedy="set both, or neither if etcd authenticates this coordinator by its certificate",
            )
        self._username = username
        self._password_file = password_file
        self._metadata: Metadata | None = None if username else ()
        self._refused_until_s = 0.0
        if username:
            self._password()

    async def metadata(self, channel: grpc.aio.Channel, *, timeout_s: float) -> Metadata:
        """Returns the metadata for a call, authenticating first if there is no token. Raises Unavailable (EtcdRefused)
        for a password that is wrong or cannot be read, and grpc.RpcError."""
        if self._metadata is not None:
            return self._metadata
        now_s = asyncio.get_running_loop().time()
        if now_s < self._refused_until_s:
            raise self._wrong_password()
        try:
            request = pb.AuthenticateRequest(name=self._username, password=self._password())
        except InvalidArgument as error:
            raise Unavailable(error.message, reason="EtcdRefused", remedy=error.remedy) from None
        try:
            answer = await stubs.AuthStub(channel).Authenticate(request, timeout=timeout_s)
        except grpc.RpcError as error:
            details = str(error.details() or "")
            if _WRONG in details:
                self._refused_until_s = now_s + _PAUSE_S
                raise self._wrong_password() from None
            if _NOT_ENABLED not in details:
                raise
            self._metadata = ()
        else:
            self._metadata = (("token", answer.token),)
        return self._metadata

    def outdated(self, details: str, metadata: Metadata) -> bool:
        """Returns whether etcd rejected a call, without executing it, because this token is stale. If so, drops the
        token; the call can be retried."""
        if not self._username or not any(words in details for words in _OUTDATED):
            return False
        self.forget(metadata)
        return True

    def forget(self, metadata: Metadata) -> None:
        """Drops this token so that the next call authenticates, unless another call has already replaced it."""
        if self._username and metadata == self._metadata:
            self._metadata = None

    def _password(self) -> str:
        try:
            return self._password_file.read_text().rstrip("\r\n")
        except (OSError, UnicodeDecodeError) as error:
            cause = error.strerror if isinstance(error, OSError) else "not UTF-8"
            raise InvalidArgument(
                f"cannot read {self._password_file}: {cause}",
                reason="BadSetting",
                remedy="correct store.etcd.password_file, or let the coordinator's user read that file",
            ) from None

    def _wrong_password(self) -> Unavailable:
        return Unavailable(
            f"etcd rejected the password of user {self._username}",
            reason="EtcdRefused",
            remedy="correct store.etcd.username or the contents of store.etcd.password_file, "
            "which is reread automatically",
        )

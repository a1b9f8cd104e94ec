"""Authenticates to etcd with a user name and password. The token is sent with each call until etcd rejects it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any, Final

import grpc
import grpc.aio

from cloudless.coordinator.etcd.api import rpc_pb2 as pb
from cloudless.coordinator.etcd.api import rpc_pb2_grpc
from cloudless.errors import InvalidArgument, Unavailable

stubs: Any = rpc_pb2_grpc  # generated without annotations
Metadata = tuple[tuple[str, str], ...]

# It is too old, this member was started since, rights were changed, or etcd asked for nobody's name until now.
_OUTDATED: Final = ("invalid auth token", "revision of auth store is old", "user name is empty")
_NOT_ENABLED: Final = "authentication is not enabled"
_WRONG: Final = "authentication failed"
_PAUSE_S: Final = 5.0  # etcd takes long on purpose to compare a password


class SignIn:
    """Of one client; without a user name it has nothing to do."""

    def __init__(self, username: str, password_file: Path) -> None:
        """Raises InvalidArgument (BadSetting) where one of the two is missing, or the file cannot be read."""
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
        """What a call needs; signs in first where there is no token. Raises Unavailable (EtcdRefused) for a password
        that is wrong or cannot be read, and grpc.RpcError."""
        if self._metadata is not None:
            return self._metadata
        now_s = asyncio.get_running_loop().time()
        if now_s < self._refused_until_s:
            raise self._wrong()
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
                raise self._wrong() from None
            if _NOT_ENABLED not in details:
                raise
            self._metadata = ()
        else:
            self._metadata = (("token", answer.token),)
        return self._metadata

    def outdated(self, details: str, metadata: Metadata) -> bool:
        """Whether etcd refused a call, and did nothing, because of this token: it may be repeated with a new one."""
        if not self._username or not any(words in details for words in _OUTDATED):
            return False
        self.forget(metadata)
        return True

    def forget(self, metadata: Metadata) -> None:
        """The next call signs in, unless another one has done that since."""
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

    def _wrong(self) -> Unavailable:
        return Unavailable(
            f"etcd rejected the password of user {self._username}",
            reason="EtcdRefused",
            remedy="correct store.etcd.username or the contents of store.etcd.password_file, "
            "which is reread automatically",
        )

"""Provides SSH for dulwich, with a deploy key from memory and a pinned host key."""

import io
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import paramiko
from dulwich.client import SSHVendor

from cloudless.errors import InvalidArgument

_KEY_TYPES: Final = (paramiko.Ed25519Key, paramiko.ECDSAKey, paramiko.RSAKey)


class PinnedSsh(SSHVendor):
    """Runs git commands over SSH. `check_host` gets the server's fingerprint before any authentication, and raises to
    refuse it."""

    def __init__(self, private_key: str, check_host: Callable[[str], None], *, timeout_s: float) -> None:
        self._private_key, self._check_host, self._timeout_s = private_key, check_host, timeout_s

    def run_command(  # type: ignore[override]
        self, host: str, command: bytes, username: str | None = None, port: int | None = None, **options: object
    ) -> _Connection:
        """Connects, checks the host key, logs in with the deploy key, and returns the running command."""
        key = self._key()
        transport = paramiko.Transport(socket.create_connection((host, port or 22), self._timeout_s))
        try:
            transport.start_client(timeout=self._timeout_s)
            self._check_host(transport.get_remote_server_key().fingerprint)
            try:
                transport.auth_publickey(username or "git", key)
            except paramiko.AuthenticationException:
                remedy = "add its public key to the repository"
                raise InvalidArgument(f"the server refused the deploy key {key.fingerprint}", remedy=remedy) from None
            channel = transport.open_session(timeout=self._timeout_s)
            channel.settimeout(self._timeout_s)
            if options.get("protocol_version") in (None, 2):
                channel.set_environment_variable("GIT_PROTOCOL", "version=2")
            channel.exec_command(command)
        except BaseException:
            transport.close()
            raise
        self.close = transport.close  # type: ignore[method-assign]
        return _Connection(channel)

    def close(self) -> None:
        """Ends the last connection, which dulwich leaves open after some errors."""

    def _key(self) -> paramiko.PKey:
        """Parses the deploy key, and raises InvalidArgument if it is missing or unusable."""
        for kind in _KEY_TYPES:
            with suppress(paramiko.SSHException, ValueError, IndexError):
                return kind.from_private_key(io.StringIO(self._private_key))
        what = "an SSH URL needs a deploy key: a private key without a passphrase"
        raise InvalidArgument(what, remedy="give one with --deploy-key")


class _Connection:
    def __init__(self, channel: paramiko.Channel) -> None:
        self.read, self.write, self.close = channel.makefile("rb").read, channel.sendall, channel.close
        self.can_read, self.stderr = channel.recv_ready, channel.makefile_stderr("rb")

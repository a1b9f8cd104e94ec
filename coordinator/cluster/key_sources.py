"""Reads the external root key of secrets from a file, the environment, a passphrase or a command.

No error message quotes a source's output, or a setting that may be a pasted key.
"""

import asyncio
import base64
import contextlib
import os
import shlex
import signal
import stat
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from cloudless.errors import FailedPrecondition

KEY_BYTES: Final = 32
OUTPUT_BYTES_MAX: Final = 4096
PASSPHRASE_BYTES_MIN: Final = 12


@dataclass(frozen=True, slots=True)
class RootKey:
    _key: bytes = field(repr=False)

    def derive(self, purpose: str) -> bytes:
        """Derives 32 bytes for this purpose (HKDF). They reveal neither the key nor the bytes of another purpose."""
        return HKDF(hashes.SHA256(), length=KEY_BYTES, salt=None, info=purpose.encode()).derive(self._key)

    @property
    def check(self) -> bytes:
        """Returns the check value, which identifies the key without revealing it."""
        return self.derive("cloudless secrets, check value")


@dataclass(frozen=True, slots=True)
class KeyMaterial:
    """Holds the key or the passphrase that a source returned."""

    _value: bytes = field(repr=False)
    passphrase: bool = False

    def root_key(self, salt: bytes) -> RootKey:
        """Derives the root key, which blocks for a passphrase. Stored secrets depend on these parameters (RFC 9106,
        second recommendation)."""
        if self.passphrase:
            argon = Argon2id(salt=salt, length=KEY_BYTES, iterations=3, lanes=4, memory_cost=64 * 1024)
            return RootKey(argon.derive(self._value))
        return RootKey(HKDF(hashes.SHA256(), length=KEY_BYTES, salt=salt, info=b"root key").derive(self._value))


def kind_of(source: str) -> str:
    return source.partition(":")[0]


async def read(source: str, *, data_dir: Path, trust_domain: str, timeout_ms: int) -> KeyMaterial:
    """Reads the key or passphrase from a valid `master_key.source`. Raises FailedPrecondition
    (MasterKeySourceFailed)."""
    kind, _, place = source.partition(":")
    what = {"command": "the key command", "env": f"variable {place}", "passphrase-env": f"variable {place}"}.get(
        kind, f"file {place}"
    )
    try:
        async with asyncio.timeout(timeout_ms / 1000):
            if kind == "command":
                value = await _run(shlex.split(place), trust_domain)
            elif kind.endswith("env"):
                value = os.fsencode(os.environ.get(place, ""))
            else:
                value = await asyncio.to_thread(_read_file, Path(place), data_dir)
    except TimeoutError:
        raise _failed(f"{what} gave no key within {timeout_ms / 1000:g} s (master_key.timeout)") from None
    except OSError as error:
        raise _failed(f"{what} cannot be {'run' if kind == 'command' else 'read'}: {error.strerror}") from None
    if not value:
        raise _failed(f"{what} {'printed nothing' if kind == 'command' else 'is empty or not set'}")
    if len(value) > OUTPUT_BYTES_MAX:
        raise _failed(f"{what} gave more than {OUTPUT_BYTES_MAX} bytes")
    if not kind.startswith("passphrase"):
        return KeyMaterial(_decode(value, what, raw=kind == "file"))
    value = value.rstrip(b"\r\n")
    if len(value) < PASSPHRASE_BYTES_MIN:
        raise _failed(f"the passphrase in {what} is shorter than {PASSPHRASE_BYTES_MIN} bytes")
    return KeyMaterial(value, passphrase=True)


def _decode(value: bytes, what: str, *, raw: bool) -> bytes:
    """Returns the 32-byte key from hex or base64, or with `raw` also from binary. Raises FailedPrecondition."""
    # 32 characters of text are a password, or the hex of a key that is too short.
    if raw and len(value) == KEY_BYTES and not (value.isascii() and value.decode().strip().isprintable()):
        return value
    text = value.strip()
    with contextlib.suppress(ValueError):
        key = bytes.fromhex(text.decode()) if len(text) == 2 * KEY_BYTES else base64.b64decode(text, validate=True)
        if len(key) == KEY_BYTES:
            return key
    raise _failed(f"{what} did not give {KEY_BYTES} bytes in base64 or hex, as `openssl rand -base64 32` prints them")


def _read_file(path: Path, data_dir: Path) -> bytes:
    """Reads a key file, which must be a regular file outside the data directory."""
    if Path(os.path.realpath(path)).is_relative_to(os.path.realpath(data_dir)):
        raise _failed(f"file {path} is inside the data directory, beside the data that it is to protect")
    with open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)) as file:
        if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
            raise _failed(f"{path} is not a regular file")
        return file.read(OUTPUT_BYTES_MAX + 1)


async def _run(argv: list[str], trust_domain: str) -> bytes:
    """Runs the key command and returns its stdout. Its stderr goes to the coordinator's stderr, and never into an API
    response."""
    process = await asyncio.create_subprocess_exec(
        *argv,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        env={**os.environ, "CLOUDLESS_TRUST_DOMAIN": trust_domain},
        start_new_session=True,
    )
    assert process.stdout is not None
    status = None
    try:
        try:
            return await process.stdout.readexactly(OUTPUT_BYTES_MAX + 1)
        except asyncio.IncompleteReadError as whole:
            output = whole.partial
        status = await process.wait()
    finally:
        if status is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            with contextlib.suppress(TimeoutError):  # a descendant in another group may keep the pipe open
                await asyncio.wait_for(process.communicate(), 1.0)
    if status:
        raise _failed(f"the key command exited with status {status}; its error output is in the coordinator's log")
    return output


def _failed(cause: str) -> FailedPrecondition:
    """Returns the `MasterKeySourceFailed` error with the given cause."""
    return FailedPrecondition(
        cause, reason="MasterKeySourceFailed", remedy="fix the source that master_key.source names"
    )

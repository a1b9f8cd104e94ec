"""Encrypts coordinator backups for an external S3 bucket. A backup holds the fabric's CA and secrets, so the endpoint
gets only ciphertext. Format 1:

    "CLBE", format (1 byte), salt (16 bytes), then each MiB of the backup under ChaCha20-Poly1305

The key is scrypt of the password and the salt. A nonce is the block's number and whether it is the last one (the STREAM
construction), so a reordered or truncated object is refused.
"""

import io
import os
import re
import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from cloudless.errors import Corrupt, InvalidArgument
from cloudless.s3.endpoint import S3Location

SUFFIX: Final = ".enc"
NAME: Final = re.compile(r"fabric-\d{8}T\d{6}Z-[A-Za-z0-9._-]+\.backup\.enc")
PASSWORD_LENGTH_MIN: Final = 16  # the endpoint's operator can try passwords offline
BLOCK_BYTES: Final = 2**20
_MAGIC: Final = b"CLBE\x01"
_HEADER_BYTES: Final = len(_MAGIC) + 16
TAG_BYTES: Final = 16
_FILE_BYTES_MAX: Final = 2**20
_VARIABLES: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "PASSWORD")
_ASSIGNMENT: Final = re.compile(r"\s*(?:export\s+)?(\w+)\s*=(.*)")


@dataclass(frozen=True, slots=True)
class Destination:
    location: S3Location
    password: str = field(repr=False)


def destination(
    *, endpoint: str, bucket: str, prefix: str, region: str, credentials_file: Path, ca_file: Path | None
) -> Destination:
    """Returns the bucket's location and the backup password. `credentials_file` has lines of NAME=VALUE, as in a shell
    script or the AWS CLI's file. Raises InvalidArgument, which never quotes the file."""
    _, secret_key, password = _variables(credentials_file, _VARIABLES)
    if len(password) < PASSWORD_LENGTH_MIN or password == secret_key:
        raise InvalidArgument(
            f"PASSWORD in {credentials_file} must have at least {PASSWORD_LENGTH_MIN} characters, and differ from the "
            "secret access key",
            reason="WeakPassword",
            remedy="generate one with `openssl rand -hex 24`",
        )
    found = location(
        endpoint=endpoint,
        bucket=bucket,
        prefix=prefix,
        region=region,
        credentials_file=credentials_file,
        ca_file=ca_file,
    )
    return Destination(found, password)


def location(
    *, endpoint: str, bucket: str, prefix: str, region: str, credentials_file: Path, ca_file: Path | None
) -> S3Location:
    """Returns the bucket's location and keys as `destination` does, but needs no password."""
    key_id, secret_key = _variables(credentials_file, _VARIABLES[:2])
    return S3Location(
        endpoint=endpoint,
        bucket=bucket,
        prefix=prefix,
        region=region,
        access_key_id=key_id,
        secret_access_key=secret_key,
        ca_pem=read_file(ca_file) if ca_file else "",
    )


def _variables(credentials_file: Path, required: tuple[str, ...]) -> list[str]:
    """Reads the values of the required variables from a credentials file. Raises InvalidArgument."""
    found: dict[str, str] = {}
    text = read_file(credentials_file, remedy=f"it needs the lines {', '.join(f'{name}=VALUE' for name in required)}")
    for number, line in enumerate(text.splitlines(), 1):
        if (assignment := _ASSIGNMENT.match(line)) and (name := assignment[1].upper()) in _VARIABLES:
            try:
                value = _one_word(assignment[2])
            except ValueError:
                raise InvalidArgument(
                    f"line {number} of {credentials_file} must have one value for {name}",
                    reason="BadCredentialsFile",
                    remedy="put a value with spaces in quotes",
                ) from None
            if found.setdefault(name, value) != value:
                raise InvalidArgument(
                    f"line {number} of {credentials_file} sets {name} a second time",
                    reason="BadCredentialsFile",
                    remedy="keep only one",
                )
    if absent := [name for name in required if not found.get(name)]:
        raise InvalidArgument(
            f"{credentials_file} lacks {' and '.join(absent)}",
            reason="BadCredentialsFile",
            remedy=f"add {' and '.join(f'a line {name}=VALUE' for name in absent)}",
        )
    return [found[name] for name in required]


def encrypt(pieces: Iterable[bytes], password: str) -> Iterator[bytes]:
    """Yields a random header, and then the data in blocks that are encrypted with the password."""
    header = _MAGIC + os.urandom(_HEADER_BYTES - len(_MAGIC))
    cipher = _cipher(password, header)
    yield header
    for nonce, block in blocks(bytearray(), iter(pieces), BLOCK_BYTES):
        yield cipher.encrypt(nonce, block, header)


def decrypt(pieces: Iterable[bytes], password: str) -> Iterator[bytes]:
    """Yields the decrypted blocks of a backup. Raises Corrupt, possibly after it has yielded the first ones."""
    rest, start = iter(pieces), bytearray()
    while len(start) < _HEADER_BYTES and (piece := next(rest, None)) is not None:
        start += piece
    header = bytes(start[:_HEADER_BYTES])
    if not header.startswith(_MAGIC):
        raise Corrupt("the object is not an encrypted backup in a format that this version reads", reason="NotABackup")
    cipher = _cipher(password, header)
    for nonce, block in blocks(start[_HEADER_BYTES:], rest, BLOCK_BYTES + TAG_BYTES):
        try:
            yield cipher.decrypt(nonce, block, header)
        except InvalidTag:
            raise Corrupt(
                "cannot decrypt the backup: the password is wrong, or the object is damaged",
                reason="BackupUnreadable",
                remedy="use the PASSWORD that the coordinator had when it uploaded the backup, or try another backup",
            ) from None


def blocks(pending: bytearray, pieces: Iterator[bytes], size: int) -> Iterator[tuple[bytes, bytes]]:
    """Cuts `pending` and then `pieces` into blocks, each with its nonce."""
    number = 0
    while True:
        while len(pending) <= size and (piece := next(pieces, None)) is not None:
            pending += piece
        last = len(pending) <= size
        yield number.to_bytes(11) + bytes([last]), bytes(pending[:size])
        if last:
            return
        del pending[:size]
        number += 1


def _cipher(password: str, header: bytes) -> ChaCha20Poly1305:
    return ChaCha20Poly1305(Scrypt(salt=header, length=32, n=2**15, r=8, p=1).derive(password.encode()))


def _one_word(text: str) -> str:
    """Parses one shell word, optionally followed by a comment. Raises ValueError."""
    words = shlex.shlex(rest := io.StringIO(text), posix=True)
    words.whitespace_split, words.commenters = True, ""  # shlex would begin a comment inside a word too
    word = words.get_token()
    if word is None or rest.read().lstrip()[:1] not in ("", "#"):
        raise ValueError
    return word


def read_file(path: Path, *, remedy: str = "") -> str:
    """Returns the text of a credentials file of at most 1 MiB, or raises InvalidArgument."""
    try:
        with path.open("rb") as file:
            data = file.read(_FILE_BYTES_MAX + 1)
        if len(data) <= _FILE_BYTES_MAX:
            return data.decode("utf-8-sig")
        cause = "it is larger than 1 MiB"
    except OSError as error:
        cause = error.strerror or type(error).__name__
    except UnicodeDecodeError:
        cause = "it is not UTF-8 text"
    raise InvalidArgument(f"cannot read {path}: {cause}", reason="BadCredentialsFile", remedy=remedy)

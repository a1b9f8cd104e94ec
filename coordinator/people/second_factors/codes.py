"""Checks the code that a call presents, and prepares the entries that store a new key or new recovery codes."""

import base64
import hashlib
import secrets
import textwrap
from typing import Final

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.sealed_keys import find as find_key
from cloudless.coordinator.access.secrets.table import master_key_of
from cloudless.coordinator.people.second_factors import state as factors
from cloudless.coordinator.people.second_factors.state import PutSecondFactor, SecondFactor, TrySecondFactor
from cloudless.coordinator.rpc.backend import Backend
from cloudless.errors import FailedPrecondition, PermissionDenied
from cloudless.identity import totp

RECOVERY_CODES: Final = 10
_RECOVERY_CODE_BYTES: Final = 10  # 80 random bits, so a fast hash protects a code
_CODE_LENGTH_MAX: Final = 64
_OLDER_CLIENTS: Final = "if your client does not ask for it, upgrade it or use the console"


async def prove(backend: Backend, actor: str, code: str) -> str:
    """Uses the code up, and returns the id of the user's factor. A user who has none needs no code, and gets "".

    Call it only after the password or link was checked. Raises FailedPrecondition (SecondFactorNeeded),
    PermissionDenied (SecondFactorRefused), ResourceExhausted (TooManyLogins)."""
    state, now_ms = backend.state, backend.clock.now_ms()
    factor, sealed = factors.find(state, actor), find_key(state, factors.key_name(actor))
    if factor is None or sealed is None:
        return ""
    if not (code := code[:_CODE_LENGTH_MAX].strip()):
        remedy = f"give a code from your authenticator app, or a recovery code; {_OLDER_CLIENTS}"
        raise FailedPrecondition(f"{actor} has a second factor", reason=totp.CODE_NEEDED, remedy=remedy)
    if (digest := _recovery_sha256(actor, code)) in factor.recovery_sha256:
        command = TrySecondFactor(actor, factor.id, recovery_sha256=digest)
    else:
        factors.check_limit(factor, now_ms=now_ms)  # a flood of guesses writes nothing
        step = totp.step_of(Envelope.of(backend.keyring).open_key(sealed), code, now_ms=now_ms)
        command = TrySecondFactor(actor, factor.id, step)
    # A repeated request id must not get the result of an earlier code.
    if (await backend.write(command, suffix=f"/{secrets.token_hex(8)}")).changed == factors.WRONG:
        remedy = "wait for the app's next code, or use a recovery code; an administrator can reset the second factor"
        raise PermissionDenied("the code is wrong, or was already used", reason=totp.CODE_REFUSED, remedy=remedy)
    return factor.id


def setup_needed() -> FailedPrecondition:
    return FailedPrecondition(
        "this fabric requires a second factor, and you have none yet",
        reason=totp.SETUP_NEEDED,
        remedy=f"set it up as you log in; {_OLDER_CLIENTS}",
    )


def with_new_key(backend: Backend, actor: str, *, key: str, code: str) -> tuple[PutSecondFactor, list[str]]:
    """Returns the entry that turns a factor on, and its recovery codes. Raises PermissionDenied (NewKeyRefused)."""
    raw = totp.decoded(key)
    if not (step := totp.step_of(raw, code[:_CODE_LENGTH_MAX], now_ms=backend.clock.now_ms())):
        remedy = "enter the 6 digits that the app shows for it, and check the clocks of the phone and the coordinators"
        raise PermissionDenied("the code does not match the new key", reason=totp.NEW_KEY_REFUSED, remedy=remedy)
    envelope, number = Envelope.of(backend.keyring), master_key_of(backend.state)
    sealed = envelope.seal_key(raw, name=factors.key_name(actor), namespace="", master_key=number)
    recovery_codes, digests = new_recovery_codes(actor)
    return PutSecondFactor(SecondFactor(actor, secrets.token_hex(8), step, digests), sealed), recovery_codes


def new_recovery_codes(actor: str) -> tuple[list[str], tuple[str, ...]]:
    """Returns the codes and their hashes."""
    texts = [base64.b32encode(secrets.token_bytes(_RECOVERY_CODE_BYTES)).decode() for _ in range(RECOVERY_CODES)]
    codes = ["-".join(textwrap.wrap(text.lower(), 4)) for text in texts]
    return codes, tuple(_recovery_sha256(actor, code) for code in codes)


def _recovery_sha256(actor: str, code: str) -> str:
    """Returns the hex SHA-256 of the actor and the code's lowercased letters and digits."""
    letters = "".join(filter(str.isalnum, code.lower()))
    return hashlib.sha256(f"recovery.{actor} {letters}".encode()).hexdigest()

"""Encodes Camunda's keys, which are digits within int64. A process instance's key is its run's id, and a definition's
is its version.

Other keys hold a run and a number within it: the token of a job, user task or element, or the history record of an
incident. Clients store keys, so this layout never changes.
"""

import hashlib
from typing import Final

from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.workflow.engine.model.run import ROOT_TOKEN

_INNER: Final = 2**62  # set in the key of something within a run
_NUMBER_BITS: Final = 26


def number(text: object, what: str) -> int:
    """Parses a key. Raises InvalidArgument (BadKey)."""
    if not (isinstance(text, str) and text.isascii() and text.isdigit() and len(text) < 20 and 0 < int(text) < 2**63):
        raise InvalidArgument(f"{what} must be a key: a positive number of up to 19 digits, as text", reason="BadKey")
    return int(text)


def inner(run_id: int, within: int) -> str:
    """Returns the key of a token or history record within a run."""
    if within >> _NUMBER_BITS or run_id << _NUMBER_BITS >= _INNER:
        raise FailedPrecondition(f"run {run_id} is too long for a key; use the routes below /v1", reason="KeyTooLarge")
    return str(_INNER | run_id << _NUMBER_BITS | within)


def split(text: object, what: str) -> tuple[int, int]:
    """Returns the run and the number of an `inner` key."""
    key = number(text, what)
    run_id, within = divmod(key - _INNER, 2**_NUMBER_BITS)
    if key < _INNER or not within:
        raise NotFound(f"no resource has the {what} {key}", reason="KeyUnknown")
    return run_id, within


def element(run_id: int, token: int) -> str:
    """Returns the key of an element instance; the root's is the run's id."""
    return str(run_id) if token == ROOT_TOKEN else inner(run_id, token)


def split_element(text: object, what: str) -> tuple[int, int]:
    """Returns the run and the token of an element instance's key."""
    key = number(text, what)
    return (key, ROOT_TOKEN) if key < _INNER else split(text, what)


def derived(*parts: object) -> str:
    """Returns a key that is a hash of the parts, and so does not locate its resource."""
    return str(int.from_bytes(hashlib.blake2b(ascii(parts).encode(), digest_size=7).digest()) + 1)

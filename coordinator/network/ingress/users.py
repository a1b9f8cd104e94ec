"""Reads the users of an ingress with basic authentication. Any problem with the secret closes the routes."""

from collections.abc import Mapping

from cloudless.coordinator.access.secrets import consumers
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.core import allowance
from cloudless.core.secret import SecretRecord, is_expired
from cloudless.errors import CloudlessError
from cloudless.resources.ingress import passwords
from cloudless.resources.ingress.model import IngressProblem

UNREADABLE = "SecretUnreadable"
_KEPT_MAX = 8192
_SECRET_UNITS = 2000  # work allowance per secret: a plain password is hashed 5,000 times


class Users:
    """Caches the password hashes of each secret until the secret changes."""

    def __init__(self, envelope: Envelope) -> None:
        self._envelope = envelope
        self._known: dict[Key, tuple[SecretRecord, Mapping[str, str] | IngressProblem]] = {}

    def of(self, state: State, ingress: Key, name: str, *, now_ms: int) -> Mapping[str, str] | IngressProblem:
        """Returns the password hash of each user in the secret `name`, or why the ingress cannot have them."""
        key = (ingress[0], name)
        record = state.table(SecretRecord).get(key)
        if record is None:
            self._known.pop(key, None)
            remedy = f"cloudlessctl secret create generic {name} -n {key[0]} --from-file auth=HTPASSWD_FILE"
            return IngressProblem("SecretMissing", f"secret {name} does not exist", remedy)
        if not consumers.admits(record.secret, ingress[1]):
            remedy = f"write the secret again, with --audience {ingress[1]} too"
            return IngressProblem("SecretWrongAudience", f"the ingress is not an audience of secret {name}", remedy)
        if is_expired(record.secret, now_ms=now_ms):
            return IngressProblem("SecretExpired", f"secret {name} has expired", "write it again with a later expiry")
        if (known := self._known.get(key)) is not None and known[0] is record:
            return known[1]
        allowance.spend(_SECRET_UNITS)
        found: Mapping[str, str] | IngressProblem
        try:
            seed = f"{key[0]}/{name}/{record.secret.created_at_ms}/{record.secret.version}"
            found = passwords.users_of(self._envelope.open(record), seed=seed)
        except passwords.BadUsers as error:
            found = IngressProblem("SecretInvalid", f"secret {name} has no usable users: {error}", passwords.REMEDY)
        except CloudlessError as error:  # not cached: the master key may become available
            return IngressProblem(UNREADABLE, f"secret {name} cannot be decrypted: {error.message}", error.remedy)
        if len(self._known) >= _KEPT_MAX:
            self._known.clear()
        self._known[key] = record, found
        return found

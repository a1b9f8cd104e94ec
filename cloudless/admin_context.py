"""Issues a user context directly from the CA, to regain access when no administrator has a valid certificate.

Read access to a coordinator's data directory is enough, because it holds the key that signs all certificates. The
coordinator does not have to be running. A certificate only proves identity: roles and revocations are part of the
fabric's state, and a context issued here changes neither.
"""

import contextlib
import ipaddress
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from cloudless import contexts
from cloudless.aio.clock import Clock
from cloudless.contexts import Context
from cloudless.errors import InvalidArgument, NotFound
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.keys import key_pem, new_private_key
from cloudless.identity.spiffe import USER, SpiffeId, is_name

FIRST_ADMIN: Final = "admin"  # the first user of a new fabric

# Paths in a coordinator's data directory.
AUTHORITY: Final = "ca"
CONTEXT_FILE: Final = "admin.yaml"
ADMINISTRATORS_FILE: Final = "administrators.json"
LISTEN_FILE: Final = "listen.json"
OTHERS_FILE: Final = "member/coordinators.json"


def signed(
    authority: CertificateAuthority,
    user: str,
    *,
    coordinators: Sequence[str],
    ttl_ms: int,
    name: str = "",
    description: str = "",
) -> Context:
    """Returns a context with a new key and certificate for `user`. `coordinators` are the host:port addresses of mTLS
    listeners. `name` defaults to the trust domain for the first admin, and to `USER@TRUST_DOMAIN` for others.

    Raises InvalidArgument (BadSpiffeId) for an invalid user name, FailedPrecondition (IssuerExpired).
    """
    domain = authority.trust_domain
    who, key = SpiffeId(domain, USER, user), new_private_key()
    issued = authority.sign_csr(make_csr(key, who), who, ttl_ms, description=description)
    credentials = Credentials.from_pem(
        key_pem=key_pem(key), chain_pem=issued.chain_pem, bundle_pem=authority.trust_bundle_pem
    )
    return Context(
        name=name or (domain if user == FIRST_ADMIN else f"{user}@{domain}"),
        coordinators=tuple(coordinators),
        trust_domain=domain,
        user=user,
        certificate=credentials.chain_pem.decode(),
        key=credentials.key_pem.decode(),
        bundle=credentials.bundle_pem.decode(),
        not_before_ms=credentials.not_before_ms,
        expires_at_ms=credentials.expires_at_ms,
    )


def open_authority(data_dir: Path, clock: Clock) -> CertificateAuthority:
    """Loads the CA from a coordinator's data directory without modifying it. Raises NotFound (CaMissing), Corrupt, and
    OSError if this user may not read it."""
    try:
        return CertificateAuthority.load(data_dir / AUTHORITY, clock, renew=False)
    except NotFound:
        raise NotFound(
            f"{data_dir} is not a coordinator's data directory: it contains no CA",
            reason="CaMissing",
            remedy="run this on the coordinator's machine, with the directory in its data_dir setting",
        ) from None


def known_coordinators(data_dir: Path) -> tuple[str, ...]:
    """Returns the coordinators' last known mTLS addresses (host:port), from the files in this data directory, starting
    with the directory's owner. Unreadable files are ignored."""
    own = str(_read_json(data_dir / LISTEN_FILE, dict).get("api", ""))
    host, _, port = own.rpartition(":")
    everywhere = _is_wildcard(host)
    found = [own] if own and not everywhere else []
    with contextlib.suppress(InvalidArgument):
        stored = contexts.load(data_dir / CONTEXT_FILE).contexts
        found += [address for context in stored for address in context.coordinators]
    found += [str(address) for address in _read_json(data_dir / OTHERS_FILE, list)]
    # Loopback works only on this machine, so it comes last.
    found += [f"127.0.0.1:{port}"] if everywhere else []
    return tuple(dict.fromkeys(found))


def known_administrators(data_dir: Path) -> tuple[str, ...]:
    """Returns the users who may be administrators, the most likely first. A coordinator of an earlier release lists
    none, but after a restore it writes a context for one."""
    found = [str(name) for name in _read_json(data_dir / ADMINISTRATORS_FILE, list)]
    with contextlib.suppress(InvalidArgument):
        found += [context.user for context in contexts.load(data_dir / CONTEXT_FILE).contexts]
    return tuple(dict.fromkeys(name for name in (*found, FIRST_ADMIN) if is_name(USER, name)))


def _read_json(path: Path, kind: type[Any]) -> Any:
    """Returns the file's JSON value, or an empty `kind` if it is unreadable or of another type."""
    try:
        value = json.loads(path.read_bytes())
    except OSError, ValueError:
        return kind()
    return value if isinstance(value, kind) else kind()


def _is_wildcard(host: str) -> bool:
    try:
        return ipaddress.ip_address(host.strip("[]")).is_unspecified
    except ValueError:
        return False

"""Joins a new coordinator to a fabric, starting from an empty data directory and a join token.

    DATA_DIR/
      member/              mode 0700
        id                 the coordinator that owns this directory; never changes
        log-begun          marks that a log exists; a later start fails if the log is missing
        key.pem            created first, so that every later step can be retried with the same key
        credentials.json   the certificate for that key, issued in exchange for the token
        joining.json       the other coordinators' addresses, until they have added this one as a learner
        coordinators.json  their addresses after that; a start has no committed state until it finds a leader
        addresses.json     this coordinator's last addresses (`clone_detection`)
      ca/, tokens.key      fetched from another coordinator, using that certificate
      bootstrap.done       written last: the directory holds a complete identity

Each step is idempotent, so the next start completes a join that was interrupted at any point.
"""

import asyncio
import contextlib
import json
import shutil
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import grpc.aio
import structlog
from grpc_health.v1 import health_pb2, health_pb2_grpc

from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.api.v1 import control_pb2, member_pb2, member_pb2_grpc
from cloudless.build import version
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition, InvalidArgument, NotFound, Unavailable
from cloudless.host.files import PRIVATE_DIRECTORY, make_private_directory, sync_directory, write_private
from cloudless.identity import ca_files
from cloudless.identity import credentials as stored
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.channel import error_from_rpc, open_channel
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.enrollment import accept_certificate, ask_endpoints
from cloudless.identity.keys import ensure_private_key
from cloudless.identity.spiffe import COORDINATOR, SpiffeId
from cloudless.identity.tokens import KEY_FILE as TOKEN_KEY_FILE
from cloudless.identity.tokens import TokenClaims, TokenSigner, peek

DONE_FILE: Final = "bootstrap.done"
AUTHORITY: Final = "ca"
# Read these files first: `ca_files.promote` copies them over the current files, then removes them.
_OF_ROTATION: Final = tuple(
    f"{AUTHORITY}/{name}" for name in (ca_files.NEXT_ROOT_KEY, ca_files.NEXT_ISSUING_KEY, ca_files.ROTATION)
)
IDENTITY_FILES: Final = (
    *_OF_ROTATION,
    f"{AUTHORITY}/root.key",
    f"{AUTHORITY}/root.pem",
    f"{AUTHORITY}/issuing.key",
    f"{AUTHORITY}/issuing.pem",
    TOKEN_KEY_FILE,
)
IDENTITY_OPTIONAL: Final = frozenset({f"{AUTHORITY}/root.key", *_OF_ROTATION})  # the root key may be offline

_ID_FILE: Final = "id"
_KEY_FILE: Final = "key.pem"
_PLAN_FILE: Final = "joining.json"
_OTHERS_FILE: Final = "coordinators.json"
_LOG_FILE: Final = "log-begun"
_JOINED: Final = "joined"
_CALL_TIMEOUT_S: Final = 15.0
_CENSUS_TIMEOUT_S: Final = 3.0

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class JoinPlan:
    """Describes a join in progress: the fabric's mTLS listeners (host:port) and the digest of its root."""

    coordinators: tuple[str, ...]
    root_sha256: str


def directory(config: CoordinatorConfig) -> Path:
    return config.data_dir / "member"


def check_id(config: CoordinatorConfig) -> None:
    """Raises InvalidArgument (WrongCoordinatorId) for a data directory of another coordinator."""
    try:
        owner = (directory(config) / _ID_FILE).read_text().strip()
    except FileNotFoundError:
        return
    if owner != config.id:
        raise InvalidArgument(
            f"this data directory belongs to coordinator {owner}, but id is {config.id}",
            reason="WrongCoordinatorId",
            remedy=f"set id to {owner}, or use another data_dir: a coordinator's id cannot change",
        )


def claim_id(config: CoordinatorConfig) -> None:
    """Records which coordinator owns the data directory. A directory without a stored id gets the configured id.
    Idempotent."""
    path = directory(config) / _ID_FILE
    if not path.exists():
        make_private_directory(path.parent)
        write_private(path, f"{config.id}\n".encode())


def joined(config: CoordinatorConfig) -> bool:
    """Returns whether this directory's identity was fetched from another coordinator. If so, it never bootstraps a new
    log."""
    try:
        return (config.data_dir / DONE_FILE).read_text().startswith(_JOINED)
    except FileNotFoundError:
        return False


def log_begun(config: CoordinatorConfig) -> bool:
    """Returns whether this coordinator has ever had a log, and so may have acknowledged entries."""
    return (directory(config) / _LOG_FILE).exists() or (
        (config.data_dir / DONE_FILE).exists() and under_way(config) is None
    )


def mark_log_begun(config: CoordinatorConfig) -> None:
    """Creates the file that marks that a log exists. Idempotent."""
    path = directory(config) / _LOG_FILE
    if not path.exists():
        write_private(path, b"")


def under_way(config: CoordinatorConfig) -> JoinPlan | None:
    """Returns the join that the other coordinators have not completed yet, or None. Raises Corrupt (JoiningDamaged)."""
    path = directory(config) / _PLAN_FILE
    try:
        document = json.loads(path.read_bytes())
        return JoinPlan(tuple(map(str, document["coordinators"])), str(document["root_sha256"]))
    except FileNotFoundError:
        return None
    except (ValueError, KeyError, TypeError) as error:
        raise Corrupt(
            f"{path} cannot be read: {error}",
            reason="JoiningDamaged",
            remedy="empty the data directory and add this coordinator under a new id with `cloudlessctl cluster add`",
        ) from None


def completed(config: CoordinatorConfig) -> None:
    """Deletes the files that only the join needed. Idempotent."""
    for name in (_PLAN_FILE, stored.FILE_NAME, _KEY_FILE):
        (directory(config) / name).unlink(missing_ok=True)


def remember_others(config: CoordinatorConfig, addresses: Sequence[str]) -> None:
    """Keeps the addresses (host:port) of the peers' mTLS listeners for the next start. Blocks. Raises OSError."""
    write_private(directory(config) / _OTHERS_FILE, json.dumps(list(addresses)).encode())


def remembered_others(config: CoordinatorConfig) -> tuple[str, ...]:
    """Returns the peers' addresses that were stored last; empty if they cannot be read."""
    try:
        return tuple(map(str, json.loads((directory(config) / _OTHERS_FILE).read_bytes())))
    except OSError, ValueError, TypeError:
        return ()


async def join_if_asked(config: CoordinatorConfig, clock: Clock, *, jitter: Callable[[], float]) -> bool:
    """Obtains the fabric's identity with the join token, and retries while no coordinator responds. Returns False if
    the data directory already has an identity or no token is given.

    Raises the other coordinators' errors (TokenRefused, PermissionDenied), InvalidArgument (BadSetting,
    WrongTrustDomain, WrongEngine), FailedPrecondition (DataDirNotEmpty, JoinNotCompleted, MemberLostDisk), Corrupt.
    """
    if (config.data_dir / DONE_FILE).exists():
        return False
    began = (directory(config) / _KEY_FILE).exists()
    if config.join_token_file == Path():
        if began and under_way(config) is None:
            raise FailedPrecondition(
                f"{config.data_dir} was prepared to join a fabric, but has not joined it yet",
                reason="JoinNotCompleted",
                remedy="restart with join_token_file; for a new fabric, use an empty data_dir",
            )
        if not began:
            return False
    if not began and any((config.data_dir / AUTHORITY).glob("*")):
        raise FailedPrecondition(
            f"{config.data_dir} already contains a partly created fabric",
            reason="DataDirNotEmpty",
            remedy="to continue with that fabric, unset join_token_file; "
            "to join another, first move the directory away",
        )
    plan, credentials = await _admission(config, clock, jitter)
    files = await _retry(
        "join.identity_not_fetched",
        lambda: _fetch_identity((*config.joining.api, *plan.coordinators), credentials),
        of=config.id,
        jitter=jitter,
    )
    await asyncio.to_thread(_store_identity, config, plan, files, clock)
    log.info("join.identity_fetched", id=config.id, trust_domain=credentials.trust_domain)
    return True


async def _admission(
    config: CoordinatorConfig, clock: Clock, jitter: Callable[[], float]
) -> tuple[JoinPlan, Credentials]:
    """Exchanges the token for a join plan and credentials, or reuses the result of an earlier attempt."""
    member_dir = directory(config)
    known_plan, known_credentials = under_way(config), _stored_credentials(member_dir, clock)
    if known_plan is not None and known_credentials is not None:
        return known_plan, known_credentials
    token, claims = _token(config)
    make_private_directory(member_dir)
    credentials, plan = await _retry(
        "join.not_admitted_yet", lambda: _ask_to_join(config, token, claims), of=config.id, jitter=jitter
    )
    claim_id(config)  # claimed only now, so that a start with a wrong id can be corrected
    credentials.save(member_dir)
    document = {"coordinators": plan.coordinators, "root_sha256": plan.root_sha256}
    write_private(member_dir / _PLAN_FILE, json.dumps(document).encode())
    log.info("join.admitted", id=config.id, trust_domain=claims.trust_domain, token=claims.id)
    return plan, credentials


def _token(config: CoordinatorConfig) -> tuple[str, TokenClaims]:
    """Reads the join token and its claims. Raises InvalidArgument (BadSetting, WrongTrustDomain)."""
    path = config.join_token_file
    try:
        token = path.read_text("ascii").strip()
    except (OSError, ValueError) as error:
        raise _unreadable_token_error(config, error) from None
    claims = peek(token)
    if config.identity.trust_domain not in ("", claims.trust_domain):
        raise InvalidArgument(
            f"the token belongs to trust domain {claims.trust_domain}, but identity.trust_domain is "
            f"{config.identity.trust_domain}",
            reason="WrongTrustDomain",
            remedy=f"set identity.trust_domain to {claims.trust_domain}",
        )
    return token, claims


def _unreadable_token_error(config: CoordinatorConfig, error: OSError | ValueError) -> InvalidArgument:
    path = config.join_token_file
    cause = error.strerror if isinstance(error, OSError) else "it is not a text file"
    remedy = "write the token from `cloudlessctl cluster add` into it"
    if isinstance(error, FileNotFoundError):  # a used token is deleted, so a lost disk also causes this error
        remedy += "; if this was a member that lost its disk, `cloudlessctl cluster remove` it first, and use a new id"
    elif isinstance(error, PermissionError):
        remedy = f"give it the owner of the data directory: chown --reference={config.data_dir} {path}"
    return InvalidArgument(f"cannot read join_token_file {path}: {cause}", reason="BadSetting", remedy=remedy)


async def _ask_to_join(config: CoordinatorConfig, token: str, claims: TokenClaims) -> tuple[Credentials, JoinPlan]:
    """Exchanges the token and a CSR for credentials and a join plan. Raises InvalidArgument (WrongEngine)."""
    key = ensure_private_key(directory(config) / _KEY_FILE)
    who = SpiffeId(claims.trust_domain, COORDINATOR, config.id)
    request = control_pb2.JoinCoordinatorRequest(
        token=token,
        coordinator_id=config.id,
        csr_der=make_csr(key, who),
        version=version(),
        log_schema=SCHEMA,
    )
    answer, root_pem = await ask_endpoints(
        claims,
        lambda stub, options: stub.JoinCoordinator(request, **options),
        endpoints=(*config.joining.enroll, *claims.endpoints),
    )
    if answer.store_engine != config.store.engine:
        raise InvalidArgument(
            f"the fabric's engine is {answer.store_engine}, but store.engine is {config.store.engine}",
            reason="WrongEngine",
            remedy=f"set store.engine to {answer.store_engine} and restart with the same data_dir",
        )
    credentials = accept_certificate(
        key,
        who,
        chain_pem=answer.certificate_chain_pem.encode(),
        bundle_pem=answer.trust_bundle_pem.encode() or root_pem,
    )
    return credentials, JoinPlan(tuple(answer.coordinators), claims.root_sha256.lower())


def _stored_credentials(member_dir: Path, clock: Clock) -> Credentials | None:
    """Returns the stored member credentials, or `None` if they are missing or expired."""
    try:
        credentials = stored.load(member_dir)
    except NotFound:
        return None
    return credentials if credentials.expires_at_ms > clock.now_ms() else None


async def _fetch_identity(addresses: Sequence[str], credentials: Credentials) -> dict[str, bytes]:
    """Returns the identity files' contents by path, from the first coordinator that answers."""
    answer = await first_answer(
        addresses, credentials, lambda stub, options: stub.FetchIdentity(member_pb2.FetchIdentityRequest(), **options)
    )
    return {file.path: file.content for file in answer.files}


async def first_answer[T](
    addresses: Iterable[str],
    credentials: Credentials,
    ask: Callable[[Any, dict[str, Any]], Awaitable[T]],
    *,
    stub: Callable[[grpc.aio.Channel], Any] = member_pb2_grpc.MemberServiceStub,
) -> T:
    """Calls MemberService (or another `stub`) on the first coordinator that responds, in order. Raises its error, or a
    retryable Unavailable if none responds."""
    failure: CloudlessError = Unavailable(
        "no other coordinator is known",
        reason="NoCoordinators",
        remedy="start one of the fabric's existing coordinators",
    )
    for address in addresses:
        async with open_channel(address, credentials) as channel:
            try:
                return await ask(stub(channel), {"timeout": _CALL_TIMEOUT_S, "wait_for_ready": False})
            except grpc.aio.AioRpcError as error:
                failure = error_from_rpc(error)
        if not failure.retryable:
            raise failure
        log.info("join.coordinator_failed", address=address, reason=failure.reason, cause=failure.message)
    raise failure


def read_identity(data_dir: Path) -> dict[str, bytes]:
    """Reads the identity files that all coordinators share, by path within the data directory. Blocks. Raises
    OSError."""
    found: dict[str, bytes] = {}
    for name in IDENTITY_FILES:
        with contextlib.suppress(FileNotFoundError):
            found[name] = (data_dir / name).read_bytes()
    return found


def _store_identity(config: CoordinatorConfig, plan: JoinPlan, files: dict[str, bytes], clock: Clock) -> None:
    """Installs the CA's files atomically, and writes the completion marker last."""
    data = config.data_dir
    draft = data / f".{AUTHORITY}.fetched"
    shutil.rmtree(draft, ignore_errors=True)
    draft.mkdir(mode=PRIVATE_DIRECTORY)
    for name in IDENTITY_FILES:
        if name.startswith(AUTHORITY) and name in files:
            write_private(draft / Path(name).name, files[name])
    authority = CertificateAuthority.load(draft, clock)
    if plan.root_sha256 not in (authority.root_sha256, *(root.sha256 for root in authority.rotation.roots)):
        raise Corrupt("the fetched CA does not match the join token", reason="CaDamaged")
    shutil.rmtree(data / AUTHORITY, ignore_errors=True)  # left by an interrupted attempt
    draft.rename(data / AUTHORITY)
    sync_directory(data)
    if TOKEN_KEY_FILE not in files:
        raise Corrupt("the other coordinator has no join token key", reason="TokenKeyMissing")
    write_private(data / TOKEN_KEY_FILE, files[TOKEN_KEY_FILE])
    TokenSigner.load(data)
    write_private(data / DONE_FILE, f"{_JOINED}\n".encode())


async def become_learner(
    addresses: Callable[[], Sequence[str]],
    credentials: Callable[[], Credentials],
    *,
    member_address: str,
    replaces: str,
    jitter: Callable[[], float],
) -> None:
    """Asks the other coordinators to add this coordinator as a learner, until any of them confirms. With `replaces`,
    it asks to be the successor of that member.

    Raises their permanent errors: Unauthenticated (CoordinatorRemoved), PermissionDenied, FailedPrecondition.
    """
    await _retry(
        "join.not_added_yet",
        lambda: _add(addresses(), credentials(), member_address, replaces),
        of=member_address,
        jitter=jitter,
        also=("ChangeUnderWay",),
    )
    log.info("join.added", member_address=member_address)


async def find_others(addresses: Sequence[str], credentials: Credentials, *, member_address: str) -> None:
    """Announces this member's address once, when it knows no leader: it may have moved, and the others may still dial
    its old address. No response, or a temporary refusal, is ignored. `member_address` is "" if the engine does not
    manage members.

    Raises FailedPrecondition (MemberRemoved) if another coordinator reports that this one was removed.
    """
    try:
        if member_address:
            await _add(addresses, credentials, member_address)
        else:
            await first_answer(addresses, credentials, _check_health, stub=health_pb2_grpc.HealthStub)
    except CloudlessError as error:
        if error.reason == "CoordinatorRemoved":
            raise _removed(error) from error
        log.info("member.others_not_found", reason=error.reason, cause=error.message)


async def check_not_left_behind(addresses: Iterable[str], credentials: Credentials) -> None:
    """Asks each of these coordinators (host:port) whether this coordinator is still a member. Ignores unresponsive
    peers.

    Raises FailedPrecondition (MemberRemoved) if any peer reports that this coordinator was removed.
    """
    for refusal in await asyncio.gather(*(_refusal(address, credentials) for address in addresses)):
        if refusal is not None and refusal.reason == "CoordinatorRemoved":
            raise _removed(refusal) from refusal


async def _refusal(address: str, credentials: Credentials) -> CloudlessError | None:
    """Returns the error with which a coordinator's health check fails, or None if it succeeds."""
    async with open_channel(address, credentials) as channel:
        try:
            await _check_health(health_pb2_grpc.HealthStub(channel), {"timeout": _CENSUS_TIMEOUT_S})
        except grpc.aio.AioRpcError as error:
            return error_from_rpc(error)
    return None


def _removed(error: CloudlessError) -> FailedPrecondition:
    """Returns the error that reports this coordinator's removal."""
    return FailedPrecondition(
        f"this coordinator was removed from the fabric: {error.message}",
        reason="MemberRemoved",
        remedy="empty the data directory; "
        "to use this machine again, add it under a new id with `cloudlessctl cluster add`",
    )


async def _add(addresses: Iterable[str], credentials: Credentials, member_address: str, replaces: str = "") -> Any:
    """Calls `AddLearner` on the first coordinator that responds."""
    request = member_pb2.AddLearnerRequest(member_address=member_address, replaces=replaces)
    return await first_answer(addresses, credentials, lambda stub, options: stub.AddLearner(request, **options))


async def _check_health(stub: health_pb2_grpc.HealthStub, options: dict[str, object]) -> health_pb2.HealthCheckResponse:
    return await stub.Check(health_pb2.HealthCheckRequest(), **options)


async def _retry[T](
    event: str, work: Callable[[], Awaitable[T]], *, of: str, jitter: Callable[[], float], also: tuple[str, ...] = ()
) -> T:
    """Retries a call to other coordinators with backoff. `also`: further error reasons to retry."""
    backoff = Backoff(first_s=0.1, max_s=10.0)
    while True:
        try:
            return await work()
        except CloudlessError as error:
            if not error.retryable and error.reason not in also:
                raise
            log.warning(event, of=of, reason=error.reason, cause=error.message, again_in_s=round(backoff.delay_s, 1))
        await asyncio.sleep(backoff.fail() * (0.5 + jitter()))

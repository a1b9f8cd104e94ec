"""Bootstraps a fabric on first start: data directory, CA, token key, coordinator certificate and first admin.

    DATA_DIR/            mode 0700
      lock               held by the one process that uses the directory
      ca/                root and issuing intermediate
      tokens.key         signs join tokens
      log/               write-ahead log and snapshots
      admin.yaml         the first admin's context (unless admin_context sets another path)
      member/            the coordinator's id and join state (`cluster.join`)
      bootstrap.done     written last

Each step is idempotent, so the next start completes a bootstrap that crashed at any point.
"""

import contextlib
import errno
import os
import stat
from collections.abc import Sequence
from dataclasses import dataclass, replace
from ipaddress import ip_address
from pathlib import Path
from typing import Final

import structlog

from cloudless import admin_context, contexts
from cloudless.aio.clock import Clock
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.access.core.policy.defaults import default_policies
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.cluster import join
from cloudless.coordinator.cluster.administrators import administrators
from cloudless.coordinator.core.commands import PutUser
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.connections import addresses
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.volumes.protection.state import SetDefaultProtection
from cloudless.coordinator.wal.files import DirectoryLock, OsFilesystem
from cloudless.core.model import Role, RoleBinding, User
from cloudless.errors import Conflict, Corrupt, FailedPrecondition, InvalidArgument
from cloudless.host.files import PRIVATE_DIRECTORY, write_private
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.channel import ServerCertificate
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.keys import key_pem, new_private_key
from cloudless.identity.renewal import Renewer
from cloudless.identity.spiffe import COORDINATOR, SpiffeId, server_name
from cloudless.identity.tokens import KEY_FILE, TokenSigner

ADMIN: Final = admin_context.FIRST_ADMIN

log = structlog.get_logger(__name__)


@dataclass(frozen=True)
class Identity:
    authority: CertificateAuthority
    signer: TokenSigner
    certificate: ServerCertificate


def log_directory(config: CoordinatorConfig) -> Path:
    return config.data_dir / "log"


def take_directory(config: CoordinatorConfig) -> DirectoryLock:
    """Creates the data directory with mode 0700 and locks it for this process. Raises FailedPrecondition
    (DataDirUnusable, DataDirectoryInUse)."""
    directory = config.data_dir
    try:
        directory.mkdir(mode=PRIVATE_DIRECTORY, parents=True, exist_ok=True)
        mode = stat.S_IMODE(directory.stat().st_mode)
        if mode != PRIVATE_DIRECTORY:
            directory.chmod(PRIVATE_DIRECTORY)
            log.warning("bootstrap.data_dir_made_private", path=str(directory), mode=f"{mode:04o}")
        if not os.access(directory, os.R_OK | os.W_OK | os.X_OK):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        return OsFilesystem().lock(directory / "lock")
    except OSError as error:
        raise FailedPrecondition(
            f"cannot use the data directory {directory}: {error.strerror}",
            reason="DataDirUnusable",
            remedy="set data_dir to a directory that this user can write to",
        ) from None


def check_addresses(config: CoordinatorConfig) -> None:
    """On a first start, checks that the listen addresses are free before anything is created. Raises FailedPrecondition
    (PortInUse), InvalidArgument (BadSetting)."""
    try:
        if any(config.data_dir.iterdir()):
            return
    except FileNotFoundError:
        pass
    except OSError:
        return  # `take_directory` reports the error
    listeners = {"listen.api": config.listen.api, "listen.enroll": config.listen.enroll}
    if config.store.engine == "raft":
        listeners["listen.member"] = config.listen.member
    if config.listen.http:
        listeners["listen.http"] = config.listen.http
    if config.metrics.listen:
        listeners["metrics.listen"] = config.metrics.listen
    if config.metrics.listen_tls:
        listeners["metrics.listen_tls"] = config.metrics.listen_tls
    for setting, address in listeners.items():
        addresses.check_free(address, setting)


def check_log(config: CoordinatorConfig) -> None:
    """Raises Corrupt (LogMissing) if a former member has no log. It would have forgotten its vote and the entries that
    it acknowledged; snapshots record neither."""
    if config.store.engine == "etcd" or not join.log_begun(config):  # etcd has the log
        return
    files = log_directory(config) / "wal"
    if not any(files.glob("*.wal")):
        raise Corrupt(
            f"the log in {files} is missing, and with it the writes that this coordinator acknowledged",
            reason="LogMissing",
            remedy="if there are other coordinators, remove this one, empty the data directory, and add it under a "
            "new id with `cloudlessctl cluster add`; otherwise restore a backup",
        )


def open_identity(config: CoordinatorConfig, clock: Clock) -> Identity:
    """Opens the CA and the token key, creating them on the first start. The coordinator's key is never stored, so each
    start signs a new certificate.

    Raises Corrupt (CaMissing, CaDamaged, TokenKeyMissing, BadKey), InvalidArgument (BadTrustDomain, WrongTrustDomain).
    """
    directory = config.data_dir
    authority_directory = directory / "ca"
    if any(authority_directory.glob("*")):
        authority = CertificateAuthority.load(authority_directory, clock)
    elif _done(config).exists():
        raise Corrupt(
            f"{authority_directory} is missing; it holds the CA that all members trust",
            reason="CaMissing",
            remedy="restore it from a backup; with a new CA, every node would have to enrol again",
        )
    else:
        authority = CertificateAuthority.create(authority_directory, config.identity.trust_domain, clock)
        log.info("bootstrap.authority_created", trust_domain=authority.trust_domain, root_sha256=authority.root_sha256)
        log.warning(
            "bootstrap.new_fabric",
            trust_domain=authority.trust_domain,
            id=config.id,
            detail="a NEW fabric was created, because the data directory was empty and no join token was given",
        )
    if authority.trust_domain != config.identity.trust_domain:
        raise InvalidArgument(
            f"this data directory belongs to trust domain {authority.trust_domain}, but identity.trust_domain is "
            f"{config.identity.trust_domain}",
            reason="WrongTrustDomain",
            remedy=f"set identity.trust_domain to {authority.trust_domain}, or use another data_dir",
        )
    if _done(config).exists() and not (directory / KEY_FILE).exists():
        raise Corrupt(
            f"{directory / KEY_FILE} is missing; secrets and join tokens depend on it",
            reason="TokenKeyMissing",
            remedy="copy it from another coordinator, preserving its owner and mode; "
            "if there is none, restore a backup",
        )
    signer = TokenSigner.create(directory)
    key = new_private_key()
    who = SpiffeId(authority.trust_domain, COORDINATOR, config.id)
    credentials = Credentials.from_pem(
        key_pem=key_pem(key),
        chain_pem=_sign_own(config, authority, make_csr(key, who))[0],
        bundle_pem=authority.trust_bundle_pem,
    )
    return Identity(authority, signer, ServerCertificate(authority.with_trust(credentials)))


def certificate_renewer(config: CoordinatorConfig, identity: Identity, clock: Clock) -> Renewer:
    """Returns the renewer of the coordinator's own certificate. New connections use the renewed one."""

    async def renew(csr_der: bytes) -> tuple[bytes, int]:
        return _sign_own(config, identity.authority, csr_der)

    return Renewer(
        identity.certificate.current,
        renew=renew,
        save=lambda credentials: None,
        on_renewed=identity.certificate.replace,
        clock=clock,
        jitter=lambda: 0.0,  # a single local renewer needs no jitter
    )


def _sign_own(config: CoordinatorConfig, authority: CertificateAuthority, csr_der: bytes) -> tuple[bytes, int]:
    """Signs the coordinator's own certificate, and returns its chain and its expiry in ms."""
    names, numbers = [server_name(authority.trust_domain), "localhost"], ["127.0.0.1", "::1"]
    for name in config.listen.names:
        try:
            numbers.append(str(ip_address(name)))
        except ValueError:
            names.append(name)
    issued = authority.sign_csr(
        csr_der,
        SpiffeId(authority.trust_domain, COORDINATOR, config.id),
        config.identity.node_certificate_ttl_ms,
        dns_names=names,
        ip_addresses=numbers,
    )
    return issued.chain_pem, issued.expires_at_ms


async def first_admin(
    config: CoordinatorConfig, identity: Identity, store: Store[State], *, coordinators: Sequence[str]
) -> Path | None:
    """Creates the default policies and the first admin, and writes the admin's context, once per fabric. Returns the
    context's path, or None if this was already done.

    Raises InvalidArgument (BadContextsFile) when `admin_context` names a file that is not a contexts file, and
    FailedPrecondition (ContextNotWritten).
    """
    done = _done(config)
    if done.exists():
        return None
    if ADMIN not in store.snapshot.state.users:
        await _first_policies(store)
        if config.backup.default_protection:  # a restored fabric has its first admin, and keeps its own choice
            await store.propose(SetDefaultProtection(copies=True), actor="system/bootstrap")
        await store.propose(
            PutUser(User(name=ADMIN, bindings=(RoleBinding(Role.ADMIN, EVERYWHERE),))), actor="system/bootstrap"
        )
    path = config.admin_context if config.admin_context != Path() else config.data_dir / admin_context.CONTEXT_FILE
    # In a restored fabric, the first admin may have been revoked.
    who = next(iter(administrators(store.snapshot.state)), ADMIN)
    context = admin_context.signed(
        identity.authority,
        who,
        coordinators=coordinators,
        ttl_ms=config.identity.user_certificate_ttl_ms,
        description=f"{admin_context.CONTEXT_FILE} of the coordinator",
    )
    # Merge into an existing file, such as the user's own, and keep contexts of other fabrics with the same name.
    existing = contexts.load(path)
    context = replace(context, name=existing.name_for(context))
    try:
        existing.merge(context, make_current=True).save(path)
        write_private(done, f"admin context: {path}\n".encode())
    except OSError as error:
        raise FailedPrecondition(
            f"cannot write the admin context {path}: {error.strerror}",
            reason="ContextNotWritten",
            remedy="set admin_context to a file that this user can write to, and restart",
        ) from None
    log.info("bootstrap.admin_created", user=who, context_file=str(path), expires_at_ms=context.expires_at_ms)
    return path


async def _first_policies(store: Store[State]) -> None:
    """Creates the default policies. Some may already exist after an interrupted start."""
    for policy in default_policies():
        with contextlib.suppress(Conflict):
            await store.propose(PutPolicy(policy.metadata, policy.spec, 0), actor="system/bootstrap")


def _done(config: CoordinatorConfig) -> Path:
    """Returns the path of the file that marks the bootstrap as complete."""
    return config.data_dir / join.DONE_FILE

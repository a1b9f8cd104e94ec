"""Implements AuthorityService: rotates the CA, and serves members that follow a rotation or return after an absence."""

import asyncio
import dataclasses
from typing import Final

from cryptography import x509

from cloudless.api.v1 import authority_pb2 as pb
from cloudless.coordinator.core.authority import (
    AbortAuthorityRotation,
    FinishAuthorityRotation,
    StartAuthorityRotation,
    authority_of,
    dependents,
    stuck_agents,
)
from cloudless.coordinator.rpc.access import CERTIFIED_ADMIN, CLUSTER_ADMIN, LOGIN
from cloudless.coordinator.rpc.backend import BaseHandlers, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import LOCAL, READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.services.reissue import check_in_current_phase, reissue
from cloudless.core.access.authority import PREPARING, REVERTING, STABLE, Authority
from cloudless.errors import Conflict, FailedPrecondition, Unauthenticated
from cloudless.identity.certificates import ends_at_ms
from cloudless.identity.credentials import NEW_FOR_A_PERSON

_NAMED_MAX: Final = 10
_STATUS: Final = "`cloudlessctl cluster ca status`"


class Authorities(BaseHandlers):
    async def GetAuthorityStatus(
        self, request: pb.GetAuthorityStatusRequest, context: object
    ) -> pb.GetAuthorityStatusResponse:
        return pb.GetAuthorityStatusResponse(status=self._status())

    async def RotateAuthority(self, request: pb.RotateAuthorityRequest, context: object) -> pb.RotateAuthorityResponse:
        """Starts a CA rotation with a new root unless one is under way, and returns the CA's status."""
        backend, expected = self._backend, required(request.current_root_sha256, "current_root_sha256")
        async with backend.authority.changing:
            authority = await self._current()
            if authority.phase == REVERTING:
                raise FailedPrecondition(
                    "an aborted rotation is not finished yet",
                    reason="RotationInProgress",
                    remedy="run `cloudlessctl cluster ca finish` first",
                )
            if authority.phase == STABLE and not backend.remembers():
                check_in_current_phase(backend)
                if expected != authority.signing:
                    raise Conflict("this is not the signing root", reason="RotationChanged", remedy=f"see {_STATUS}")
                if (stuck := stuck_agents(backend.state)) and not request.force:
                    raise FailedPrecondition(
                        f"older agents may trust only an earlier root, and would refuse assignments: {_joined(stuck)}",
                        reason="RootInUse",
                        remedy="upgrade or remove them; --force rotates without them",
                    )
                new = await asyncio.to_thread(backend.authority.next_root, holder=backend.config.id)
                await backend.write(StartAuthorityRotation(backend.authority.public, new, authority.step))
        return pb.RotateAuthorityResponse(status=self._status())

    async def FinishAuthorityRotation(
        self, request: pb.FinishAuthorityRotationRequest, context: object
    ) -> pb.FinishAuthorityRotationResponse:
        """Finishes a CA rotation unless that would cut members off, and returns the CA's status."""
        backend, authority = self._backend, await self._current()
        if authority.phase == PREPARING:
            raise FailedPrecondition(
                "a majority of the coordinators does not have the new keys yet",
                reason="RotationNotReady",
                remedy=f"start the coordinators that {_STATUS} names, or run `cloudlessctl cluster ca abort`",
            )
        if authority.phase != STABLE and not backend.remembers():
            check_in_current_phase(backend)
            self._check_no_member_is_cut_off(authority, force=request.force)
            await backend.write(FinishAuthorityRotation(authority.step))
        return pb.FinishAuthorityRotationResponse(status=self._status())

    def _check_no_member_is_cut_off(self, authority: Authority, *, force: bool) -> None:
        """Raises if members depend on the other root, or, if forced, if a majority would be cut off."""
        state = self._backend.state
        members = {name for name, record in state.coordinators.items() if not record.removed}
        if force and 2 * len(members.intersection(authority.acknowledged)) <= len(members):
            raise FailedPrecondition(
                "finishing now would cut off a majority of the coordinators",
                reason="RotationNotReady",
                remedy=f"start the coordinators that {_STATUS} names",
            )
        caller = current().caller  # the caller's new certificate may not be recorded yet
        moved = caller.public_key_sha256 if caller.root_sha256 == authority.signing else None
        blocking = (
            holder.member for holder in dependents(state) if holder.blocking and holder.public_key_sha256 != moved
        )
        names = list(dict.fromkeys(blocking))
        if names and not force:
            raise FailedPrecondition(
                f"these members depend on root {authority.other[:16]}: {_joined(names)}",
                reason="RootInUse",
                remedy=f"{_STATUS} shows what each one needs; --force finishes without them",
            )

    async def AbortAuthorityRotation(
        self, request: pb.AbortAuthorityRotationRequest, context: object
    ) -> pb.AbortAuthorityRotationResponse:
        """Starts reverting the CA rotation and returns the status; raises if none is in progress."""
        backend, authority = self._backend, await self._current()
        if authority.phase != REVERTING and not backend.remembers():
            if authority.phase == STABLE:
                raise FailedPrecondition(
                    "no CA rotation is in progress",
                    reason="NoRotation",
                    remedy="a finished rotation cannot be undone; `cloudlessctl cluster ca rotate` starts another",
                )
            await backend.write(AbortAuthorityRotation(authority.step))
        return pb.AbortAuthorityRotationResponse(status=self._status())

    async def GetTrustBundle(self, request: pb.GetTrustBundleRequest, context: object) -> pb.GetTrustBundleResponse:
        authority = await self._current()  # a stale answer would make the caller trust a retired root again
        return pb.GetTrustBundleResponse(
            trust_bundle_pem=authority.bundle_pem,
            issuing_pem=authority.root(authority.signing).issuing_pem,
            history_pem=authority.history_pem,
            wall_clock_ms=self._backend.clock.now_ms(),
        )

    async def ReissueCertificate(
        self, request: pb.ReissueCertificateRequest, context: object
    ) -> pb.ReissueCertificateResponse:
        """Returns a new certificate for an entitled key, and otherwise raises Unauthenticated."""
        issued = await reissue(self._backend, request.csr_der, request.held_chain_pem)
        if issued is None:
            raise Unauthenticated(
                "this key is not entitled to a new certificate",
                reason="NotReissuable",
                remedy=f"for a node, run `cloudlessctl node approve NODE`; for a user, {NEW_FOR_A_PERSON}",
            )
        return pb.ReissueCertificateResponse(
            certificate_chain_pem=issued.chain_pem.decode(), expires_at_ms=issued.expires_at_ms
        )

    async def _current(self) -> Authority:
        """Waits for a read barrier, and returns the CA state."""
        await self._backend.store.read_barrier()
        return self._local()

    def _local(self) -> Authority:
        """Returns the CA state without a read barrier, or this coordinator's root if it never rotated."""
        authority, own = authority_of(self._backend.state), self._backend.authority.public
        return authority if authority.step else Authority((own,), signing=own.sha256)

    def _status(self) -> pb.AuthorityStatus:
        """Returns the CA's phase, its roots with their roles, and the dependent members, from local state."""
        authority = self._local()
        roles = {authority.other: "next" if authority.phase == PREPARING else "trusted", authority.signing: "signing"}
        roots = [
            pb.RootStatus(
                sha256=root.sha256,
                role=roles.get(root.sha256, "retired"),
                expires_at_ms=ends_at_ms(x509.load_pem_x509_certificate(root.root_pem.encode())),
            )
            for root in authority.roots
        ]
        return pb.AuthorityStatus(
            phase=authority.phase,
            changed_at_ms=authority.changed_at_ms,
            roots=roots,
            dependents=[pb.RootDependent(**dataclasses.asdict(holder)) for holder in dependents(self._backend.state)],
        )


def _joined(names: list[str]) -> str:
    """Joins the first few names with commas, and counts the rest."""
    return ", ".join(names[:_NAMED_MAX]) + (f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else "")


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["AuthorityService"],
    Authorities,
    (
        Method("GetAuthorityStatus", CLUSTER_ADMIN, READ, "GET /v1/cluster/ca"),
        Method("RotateAuthority", CERTIFIED_ADMIN, WRITE, "POST /v1/cluster/ca:rotate"),
        Method("FinishAuthorityRotation", CERTIFIED_ADMIN, WRITE, "POST /v1/cluster/ca:finish"),
        Method("AbortAuthorityRotation", CERTIFIED_ADMIN, WRITE, "POST /v1/cluster/ca:abort"),
        Method("GetTrustBundle", LOGIN, LOCAL, None),
        Method("ReissueCertificate", LOGIN, LOCAL, None, audit=Audit.CALLS),
    ),
)

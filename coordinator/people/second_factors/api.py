"""Serves the methods of PeopleService with which users manage their second factor, and administrators require it."""

import secrets
from typing import Any, Final

from cloudless.api.v1 import people_pb2 as pb
from cloudless.coordinator.access.api_tokens.state import is_usable
from cloudless.coordinator.access.core import accounts
from cloudless.coordinator.access.core.accounts import OWN
from cloudless.coordinator.access.login.passwords import Passwords
from cloudless.coordinator.people.second_factors import codes
from cloudless.coordinator.people.second_factors import state as factors
from cloudless.coordinator.rpc.access import ADMIN_IN_PERSON, IN_PERSON
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers, required
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.connections.sources import source_of
from cloudless.coordinator.rpc.method import WRITE, Method
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition, NotFound, PermissionDenied


class SecondFactors(BaseHandlers):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend)
        self._passwords = Passwords(backend.clock)

    async def EnableSecondFactor(
        self, request: pb.EnableSecondFactorRequest, context: Any
    ) -> pb.EnableSecondFactorResponse:
        """Stores a new TOTP key for the confirmed caller, and returns new recovery codes."""
        caller = current().caller
        command, recovery_codes = codes.with_new_key(
            self._backend, caller.actor, key=request.new_key, code=request.new_key_code
        )
        proved = await self._confirm_caller(context, password=request.password, code=request.code)
        await self._store(replace(command, replaces=proved, session_id=caller.token_id))
        return pb.EnableSecondFactorResponse(recovery_codes=recovery_codes)

    async def ReplaceRecoveryCodes(
        self, request: pb.ReplaceRecoveryCodesRequest, context: Any
    ) -> pb.ReplaceRecoveryCodesResponse:
        """Replaces the confirmed caller's recovery codes and returns them; raises without a factor."""
        actor = current().caller.actor
        if not (proved := await self._confirm_caller(context, password=request.password, code=request.code)):
            raise factors.has_none(actor)
        recovery_codes, digests = codes.new_recovery_codes(actor)
        factor = factors.SecondFactor(actor, recovery_sha256=digests)
        await self._store(factors.PutSecondFactor(factor, replaces=proved))
        return pb.ReplaceRecoveryCodesResponse(recovery_codes=recovery_codes)

    async def DisableSecondFactor(
        self, request: pb.DisableSecondFactorRequest, context: Any
    ) -> pb.DisableSecondFactorResponse:
        """Deletes the confirmed caller's second factor, unless the fabric requires one."""
        backend, caller = self._backend, current().caller
        if not backend.remembers():
            if factors.is_required(backend.state):
                raise factors.cannot_disable()
            await self._confirm_caller(context, password=request.password, code=request.code)
        await backend.write(factors.DeleteSecondFactor(caller.actor, session_id=caller.token_id))
        return pb.DisableSecondFactorResponse()

    async def ResetSecondFactor(
        self, request: pb.ResetSecondFactorRequest, context: object
    ) -> pb.ResetSecondFactorResponse:
        """Deletes the named user's second factor; a session may not reset its own."""
        backend, caller, name = self._backend, current().caller, required(request.name, "name").removeprefix(OWN)
        await backend.store.read_barrier()
        if name not in backend.state.users:
            raise NotFound("no user has this name", reason="UserUnknown", remedy="see `cloudlessctl user list`")
        note_for_audit(resource=OWN + name)
        if caller.token_id and name == caller.name:  # a stolen session would need no code
            remedy = "set it up again with a recovery code (`cloudlessctl user 2fa enable`), or use your certificate"
            raise PermissionDenied("a session cannot reset its own second factor", reason="OwnFactor", remedy=remedy)
        await backend.write(factors.DeleteSecondFactor(OWN + name))
        return pb.ResetSecondFactorResponse()

    async def RequireSecondFactor(
        self, request: pb.RequireSecondFactorRequest, context: object
    ) -> pb.RequireSecondFactorResponse:
        """Sets the fabric-wide requirement, and reports the users without a factor and sessions ended."""
        backend, caller, response = self._backend, current().caller, pb.RequireSecondFactorResponse()
        await backend.store.read_barrier()
        state, now_ms = backend.state, backend.clock.now_ms()
        note_for_audit(detail=f"required={request.required} dry_run={request.dry_run}".lower())
        if request.required:
            if caller.token_id and factors.find(state, caller.actor) is None:
                remedy = "first set up your own, on your page of the console or with `cloudlessctl user 2fa enable`"
                raise FailedPrecondition("this would end your own session", reason="NoSecondFactor", remedy=remedy)
            for name in sorted(state.users):
                if accounts.password_hash(state, OWN + name) and factors.find(state, OWN + name) is None:
                    response.users_without.append(name)
            ending = factors.sessions_without_factor(state)
            response.ended_sessions = sum(is_usable(state, session, now_ms) for session in ending)
        await backend.write_or_dry_run(factors.SetSecondFactorRequirement(request.required), dry_run=request.dry_run)
        return response

    async def _confirm_caller(self, context: Any, *, password: str, code: str) -> str:
        """Makes a session prove its user's password and second factor again, so that a stolen one can change neither.
        A certificate needs no proof. Returns the id of the user's factor, or ""."""
        backend, caller = self._backend, current().caller
        note_for_audit(resource=caller.actor)
        await backend.store.read_barrier()  # the factor may just have been set up through another coordinator
        if not caller.token_id:
            return factors.id_of(backend.state, caller.actor)
        stored, source = accounts.password_hash(backend.state, caller.actor), source_of(context.peer())
        if not await self._passwords.matches(password, stored, name=caller.name, source=source):
            raise PermissionDenied("the current password is wrong", reason="PasswordRefused")
        return await codes.prove(backend, caller.actor, code)

    async def _store(self, command: factors.PutSecondFactor) -> None:
        """Commits the second factor under a unique request id, so that a retry is not deduplicated."""
        # A retry has other recovery codes, so it must not get the result of the first attempt.
        await self._backend.write(command, suffix=f"/{secrets.token_hex(8)}")


METHODS: Final = (
    Method("EnableSecondFactor", IN_PERSON, WRITE, "POST /v1/profile:enableSecondFactor", at_most_once=True),
    Method("ReplaceRecoveryCodes", IN_PERSON, WRITE, "POST /v1/profile:replaceRecoveryCodes", at_most_once=True),
    Method("DisableSecondFactor", IN_PERSON, WRITE, "POST /v1/profile:disableSecondFactor", at_most_once=True),
    Method("ResetSecondFactor", ADMIN_IN_PERSON, WRITE, "POST /v1/people:resetSecondFactor"),
    Method("RequireSecondFactor", ADMIN_IN_PERSON, WRITE, "POST /v1/people:requireSecondFactor"),
)

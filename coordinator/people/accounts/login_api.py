"""Serves the logins of the fabric's own users: by invitation once, and by password afterwards."""

import hashlib
import hmac
import secrets
from typing import Any, Final, NamedTuple

from cloudless.api.v1 import login_pb2 as pb
from cloudless.coordinator.access.api_tokens import issuing
from cloudless.coordinator.access.api_tokens.state import SESSION, ApiToken, find, is_usable
from cloudless.coordinator.access.core import accounts, lineage
from cloudless.coordinator.access.core.accounts import OWN
from cloudless.coordinator.access.login.api import result_of
from cloudless.coordinator.access.login.limits import LoginLimit
from cloudless.coordinator.access.login.passwords import SESSION_TTL_MS, Passwords
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.fsm.registry import Batch
from cloudless.coordinator.network.ingress import site_codes
from cloudless.coordinator.people.accounts.credentials import password_id
from cloudless.coordinator.people.accounts.state import PutPassword, invitation_refused
from cloudless.coordinator.people.second_factors import codes
from cloudless.coordinator.people.second_factors import state as factors
from cloudless.coordinator.rpc.access import LOGIN
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import note_for_audit
from cloudless.coordinator.rpc.connections.sources import source_of
from cloudless.coordinator.rpc.method import READ, Audit, Method, Servicer
from cloudless.core.model import CredentialUse
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import Unauthenticated


def new_invitation(*, issuer: str) -> tuple[ApiToken, str]:
    """Creates an invitation's record and its text, which has the form of an API token, so that logs redact it."""
    token_id, secret = secrets.token_hex(6), secrets.token_hex(32)
    token = ApiToken(token_id, description=f"invitation by {issuer}", secret_sha256=_sha256(secret), issuer=issuer)
    return token, f"{issuing.PREFIX}{token_id}_{secret}"


def _sha256(secret: str) -> str:
    """Hashes an invitation's secret with a prefix. The API cuts a secret off at a dot, so no bearer token matches."""
    return hashlib.sha256(f"invitation.{secret}".encode()).hexdigest()


class _Proof(NamedTuple):
    """Holds what a login has shown of its second factor."""

    factor_id: str  # empty: the user has none, and needs none
    setup: tuple[Command, ...] = ()  # the entry that stores a new factor
    recovery_codes: tuple[str, ...] = ()


class OwnLogins:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._limit = LoginLimit(backend.clock)
        self._passwords = Passwords(backend.clock)

    async def InspectLogin(self, request: pb.InspectLoginRequest, context: Any) -> pb.InspectLoginResponse:
        """Returns the site of a login request, or an invitation's user and issuer, without using it up."""
        with self._limit.call(source_of(context.peer())):
            if request.site_request:
                asked = site_codes.request_of(self._backend, request.site_request)
                return pb.InspectLoginResponse(site=asked.origin, provider_url=asked.provider_url)
            token = self._invitation(request.invitation)
            return pb.InspectLoginResponse(name=token.owner.removeprefix(OWN), invited_by=token.issuer)

    async def AcceptInvitation(self, request: pb.AcceptInvitationRequest, context: Any) -> pb.AcceptInvitationResponse:
        """Sets the invited user's password, checks the second factor, and returns a new session."""
        with self._limit.call(source_of(context.peer())):
            token = self._invitation(request.invitation)
            note_for_audit(actor=token.owner, resource=token.owner)
            hashed = await self._passwords.hashed(request.password)
            proof = await self._second_factor(token.owner, request)  # a link replaces only the password
            command = PutPassword(token.owner, hashed, invitation_id=token.id, made_with=token.made_with)
            await self._write(command, *proof.setup)
            return pb.AcceptInvitationResponse(result=await self._session(token.owner, "login by invitation", proof))

    async def LogInWithPassword(
        self, request: pb.LogInWithPasswordRequest, context: Any
    ) -> pb.LogInWithPasswordResponse:
        """Checks the password and second factor under the rate limit, and returns a new session."""
        name = request.name.strip().lower().removeprefix(OWN)
        actor = OWN + (name if is_dns_label(name) else "")
        stored = accounts.password_hash(self._backend.state, actor)
        note_for_audit(resource=actor if stored else "user")  # any other name may be a password in the wrong field
        with self._limit.call(source := source_of(context.peer())):
            is_right = await self._passwords.matches(request.password, stored, name=actor, source=source)
            if not is_right or stored != accounts.password_hash(self._backend.state, actor):
                raise _password_refused()
            note_for_audit(actor=actor)
            proof = await self._second_factor(actor, request)
            if proof.setup:
                await self._write(*proof.setup)
            if stored != accounts.password_hash(self._backend.state, actor):
                raise _password_refused()
            return pb.LogInWithPasswordResponse(result=await self._session(actor, "login by password", proof))

    async def _second_factor(
        self, actor: str, request: pb.AcceptInvitationRequest | pb.LogInWithPasswordRequest
    ) -> _Proof:
        """Checks the user's code, or the new key of a user who must set up a second factor."""
        backend = self._backend
        if (factor_id := await codes.prove(backend, actor, request.code)) or not factors.is_required(backend.state):
            return _Proof(factor_id)
        if not request.new_key:
            raise codes.setup_needed()
        command, recovery_codes = codes.with_new_key(backend, actor, key=request.new_key, code=request.new_key_code)
        return _Proof(command.factor.id, (command,), tuple(recovery_codes))

    async def _write(self, *commands: Command) -> None:
        """Commits the commands as one entry, under a unique request id so that no attempt is deduplicated."""
        # Anonymous callers share their request ids. Each attempt is an entry of its own, so only one can succeed.
        command = Batch.of(commands) if commands[1:] else commands[0]
        await self._backend.write(command, suffix=f"/{secrets.token_hex(8)}")

    def _invitation(self, text: str) -> ApiToken:
        """Returns the usable invitation that the text names. Raises Unauthenticated (InvitationRefused)."""
        token_id, _, secret = text.removeprefix(issuing.PREFIX).partition("_")
        state = self._backend.state
        token = find(state, token_id)
        if token is None or not hmac.compare_digest(token.secret_sha256, _sha256(secret)):
            raise invitation_refused()
        if not is_usable(state, token, self._backend.clock.now_ms()):
            raise invitation_refused()
        return token

    async def _session(self, actor: str, description: str, proof: _Proof) -> pb.LoginResult:
        """Issues a session token for a user who has logged in, unless the account or its second factor has changed."""
        backend = self._backend
        bindings = backend.state.users[actor.removeprefix(OWN)].bindings
        if (account := accounts.find(backend.state, actor)) is None:  # revoked meanwhile
            raise accounts.removed(actor)
        use = CredentialUse(password_id(account), actor, backend.clock.now_ms())
        token, text = await issuing.issue(
            backend,
            owner=actor,
            bindings=bindings,
            ttl_ms=SESSION_TTL_MS,
            description=description,
            purpose=SESSION,
            made_with=lineage.extended(account.made_with, use),
        )
        # A change of the factor ends the sessions that exist, and this one may have come just after it.
        state = backend.state
        if factors.id_of(state, actor) != proof.factor_id or (factors.is_required(state) and not proof.factor_id):
            raise factors.changed_meanwhile()
        result = result_of(backend, token, text)
        result.recovery_codes.extend(proof.recovery_codes)
        return result


def _password_refused() -> Unauthenticated:
    remedy = "if you forgot it, ask an administrator for a new link"
    return Unauthenticated("the name or the password is wrong", reason="PasswordRefused", remedy=remedy)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["LoginService"],
    OwnLogins,
    (
        Method("InspectLogin", LOGIN, READ, "POST /v1/login:inspect"),
        Method("AcceptInvitation", LOGIN, READ, "POST /v1/login/invitation", audit=Audit.CALLS),
        Method("LogInWithPassword", LOGIN, READ, "POST /v1/login/password", audit=Audit.CALLS),
    ),
)

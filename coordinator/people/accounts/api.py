"""Serves PeopleService."""

from collections.abc import Iterator
from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.api.v1 import people_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.coordinator.access.core.accounts import OWN, PROVIDED
from cloudless.coordinator.core.authority import MemberCertificate
from cloudless.coordinator.core.commands import Command, PutUser
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.registry import Batch
from cloudless.coordinator.network.ingress import site_codes
from cloudless.coordinator.network.ingress.links import console_url
from cloudless.coordinator.people.accounts import credentials_api, links, login_api, removal
from cloudless.coordinator.people.accounts.directory import Directory
from cloudless.coordinator.people.accounts.state import InviteUser, PutPassword, ReopenAccount
from cloudless.coordinator.people.second_factors import api as second_factors
from cloudless.coordinator.people.second_factors.state import is_required
from cloudless.coordinator.rpc import origin
from cloudless.coordinator.rpc.access import ADMIN_IN_PERSON, ANY_USER, CLUSTER_ADMIN, IN_PERSON
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers, refuse_violations, required
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.validation import user_violations
from cloudless.core.model import RoleBinding, User
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_name
from cloudless.core.violations import Violation
from cloudless.errors import FailedPrecondition
from cloudless.exposure.hosts import HostAudience
from cloudless.resources.access.invitations import check_password

_DAY_MS: Final = 24 * 3_600_000
INVITATION_TTL_MS: Final = 7 * _DAY_MS
INVITATION_TTL_MS_MAX: Final = 30 * _DAY_MS


class People(second_factors.SecondFactors):
    async def ListPeople(self, request: pb.ListPeopleRequest, context: object) -> pb.ListPeopleResponse:
        """Returns all known users, the console's URL, and whether a second factor is required."""
        directory = self._directory()
        people = map(directory.person, directory.actors())
        url, is_enforced = console_url(self._backend), is_required(self._backend.state)
        return pb.ListPeopleResponse(people=people, console_url=url, second_factor_required=is_enforced)

    async def GetProfile(self, request: pb.GetProfileRequest, context: object) -> pb.GetProfileResponse:
        """Returns the caller's own profile and login command; a script's token gets an empty response."""
        caller = current().caller
        if not (caller.in_person or caller.actor.startswith(PROVIDED)):
            return pb.GetProfileResponse()  # a script's token sees nothing of its creator
        command = links.login_command(self._backend, caller.name) if caller.in_person else ""
        return pb.GetProfileResponse(person=self._directory().person(caller.actor), login_command=command)

    async def InvitePerson(self, request: pb.InvitePersonRequest, context: object) -> pb.InvitePersonResponse:
        """Creates or resets a user with an invitation, and returns its link and text."""
        backend = self._backend
        user = User(request.name, tuple(from_proto(binding, RoleBinding) for binding in request.bindings))
        refuse_violations(_violations(user, request.ttl_ms))
        token, text = login_api.new_invitation(issuer=current().caller.actor)
        token = replace(token, made_with=origin.of_caller(backend))
        await backend.store.read_barrier()  # the name's user may just have been removed through another coordinator
        earlier = backend.state.users.get(user.name)
        reused_at_ms = backend.clock.now_ms() if earlier is not None and earlier.revoked else 0
        command: Command = InviteUser(user, token, request.ttl_ms or INVITATION_TTL_MS, request.reset, reused_at_ms)
        if user.bindings or not request.reset:  # a repeated invitation may name other roles
            command = Batch.of([command, PutUser(user)])
        note_for_audit(resource=OWN + user.name)
        await backend.write(command, suffix=f"/{token.id}")
        person = self._directory().person(OWN + user.name)
        person.sites.extend(_sites_without_route(backend.state, person))
        link, expires_at_ms = links.invitation_link(backend, text), person.invitation_expires_at_ms
        return pb.InvitePersonResponse(
            person=person, link=link, invitation=text, expires_at_ms=expires_at_ms, name_reused=bool(reused_at_ms)
        )

    async def SetPassword(self, request: pb.SetPasswordRequest, context: Any) -> pb.SetPasswordResponse:
        """Sets the caller's own password, after confirming the current password and second factor."""
        backend, caller = self._backend, current().caller
        note_for_audit(resource=caller.actor)
        check_password(request.password)  # before a code is used up
        if not backend.remembers():
            await self._confirm_caller(context, password=request.current_password, code=request.code)
        hashed = await self._passwords.hashed(request.password)
        made_with = () if caller.token_id else origin.of_caller(backend)  # a session has proved the earlier password
        await backend.write(PutPassword(caller.actor, hashed, session_id=caller.token_id, made_with=made_with))
        return pb.SetPasswordResponse()

    async def RemovePerson(self, request: pb.RemovePersonRequest, context: object) -> pb.RemovePersonResponse:
        return await remove(self._backend, required(request.name, "name"), dry_run=request.dry_run)

    async def ReadmitPerson(self, request: pb.ReadmitPersonRequest, context: object) -> pb.ReadmitPersonResponse:
        """Reopens the account of a removed identity-provider user; the fabric's own users are refused."""
        await self._backend.store.read_barrier()
        actor = removal.actor_named(self._directory(), required(request.name, "name"))
        if actor.startswith(OWN):
            raise FailedPrecondition(
                f"{actor} is not from the identity provider, so a removal has left nothing to return to",
                reason="UserRevoked",
                remedy=f"invite the person again: cloudlessctl user invite {actor.removeprefix(OWN)}",
            )
        note_for_audit(resource=actor)
        await self._backend.write(ReopenAccount(actor))
        return pb.ReadmitPersonResponse()

    async def AuthorizeSiteLogin(
        self, request: pb.AuthorizeSiteLoginRequest, context: object
    ) -> pb.AuthorizeSiteLoginResponse:
        """Authorizes the caller's login to a site, and returns the URL to redirect to."""
        url = site_codes.authorize(self._backend, request.site_request, current().caller)
        return pb.AuthorizeSiteLoginResponse(redirect_url=url)

    def _directory(self) -> Directory:
        """Builds the directory of users from the current state."""
        return _directory(self._backend)


async def remove(backend: Backend, name: str, *, dry_run: bool = False) -> pb.RemovePersonResponse:
    """Removes a user with all credentials, and returns what has ended and what remains."""
    await backend.store.read_barrier()  # the person may just have been invited through another coordinator
    state, directory, now_ms = backend.state, _directory(backend), backend.clock.now_ms()
    actor = removal.actor_named(directory, name)
    note_for_audit(resource=actor, detail="dry_run=true" if dry_run else "")
    response = pb.RemovePersonResponse(
        actor=actor,
        ended=removal.ended(state, directory, actor, now_ms=now_ms),
        remaining=removal.remaining(state, directory, actor, now_ms=now_ms),
    )
    await backend.write_or_dry_run(removal.command(actor), dry_run=dry_run)
    return response


class Revocations(BaseHandlers):
    async def RevokeUser(
        self, request: control_pb2.RevokeUserRequest, context: object
    ) -> control_pb2.RevokeUserResponse:
        """Removes the named user, whether the fabric's own or the identity provider's."""
        if not required(request.name, "name").startswith(PROVIDED):
            refuse_violations(validate_name(request.name, "name"))
        await remove(self._backend, request.name if "/" in request.name else OWN + request.name)
        return control_pb2.RevokeUserResponse()


def _directory(backend: Backend) -> Directory:
    """Builds the directory of users from the current state and the caller's own certificate."""
    caller = current().caller
    own = MemberCertificate(caller.actor, caller.public_key_sha256, expires_at_ms=caller.certificate_expires_at_ms)
    presented = () if caller.token_id else (own,)
    return Directory(backend.state, backend.config.oidc, now_ms=backend.clock.now_ms(), presented=presented)


def _sites_without_route(state: State, person: pb.Person) -> Iterator[pb.PersonSite]:
    """Yields the hosts whose remembered audience names the person, and would admit them with the next route."""
    served = {site.host for site in person.sites}
    for (namespace, host), record in sorted(state.table(HostAudience).items()):
        users = {user for guard in record.spec.guards for user in guard.audience.login_users}
        if host not in served and users & {person.name, person.actor}:
            yield pb.PersonSite(namespace=namespace, host=host)


def _violations(user: User, ttl_ms: int) -> Iterator[Violation]:
    """Yields the violations of the user, and one if a given invitation lifetime is out of range."""
    yield from user_violations(user, ttl_ms=0)
    if ttl_ms and not 1000 <= ttl_ms <= INVITATION_TTL_MS_MAX:
        yield Violation("ttl", "the lifetime of an invitation is out of range", "use 1s to 30 days")


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["PeopleService"],
        People,
        (
            Method("ListPeople", CLUSTER_ADMIN, READ, "GET /v1/people"),
            Method("GetProfile", ANY_USER, READ, "GET /v1/profile"),
            Method("InvitePerson", ADMIN_IN_PERSON, WRITE, "POST /v1/people:invite", at_most_once=True),
            Method("SetPassword", IN_PERSON, WRITE, "POST /v1/profile:setPassword"),
            Method("RemovePerson", CLUSTER_ADMIN, WRITE, "POST /v1/people:remove"),
            Method("ReadmitPerson", CLUSTER_ADMIN, WRITE, "POST /v1/people:readmit"),
            Method("AuthorizeSiteLogin", IN_PERSON, READ, "POST /v1/profile:authorizeSite", audit=Audit.CALLS),
            *second_factors.METHODS,
        ),
    ),
    Servicer(
        control_pb2.DESCRIPTOR.services_by_name["UserService"],
        Revocations,
        (Method("RevokeUser", CLUSTER_ADMIN, WRITE, "DELETE /v1/users/{name}"),),
    ),
    login_api.SERVICER,
    credentials_api.SERVICER,
)

"""Serves the calls of PeopleService that list and revoke single credentials."""

from typing import Final

from cloudless.api.v1 import people_pb2 as pb
from cloudless.coordinator.access.core.accounts import folded
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.core.authority import RecordCertificates, recorded
from cloudless.coordinator.core.state import State
from cloudless.coordinator.people.accounts import credentials, last_use, removal, revocation
from cloudless.coordinator.people.accounts.credentials import Credential, RevokeCredentials
from cloudless.coordinator.people.accounts.directory import Directory
from cloudless.coordinator.rpc import origin
from cloudless.coordinator.rpc.access import ANY_USER
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.call import Principal, current, note_for_audit
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.core.model import Role
from cloudless.errors import InvalidArgument, NotFound, PermissionDenied

IDS_MAX: Final = 200


class Credentials(BaseHandlers):
    async def ListCredentials(self, request: pb.ListCredentialsRequest, context: object) -> pb.ListCredentialsResponse:
        """Returns the credentials of one user or of all users, if the caller may manage them."""
        actor = "" if request.all_users else self._actor(request.name)
        _check_may_manage(current().caller, actor)
        every = credentials.inventory(self._with_sightings(), self._backend.clock.now_ms())
        own = (credential for credential in every if not actor or folded(credential.owner) == folded(actor))
        return pb.ListCredentialsResponse(credentials=map(self._to_proto, own))

    async def RevokeCredential(
        self, request: pb.RevokeCredentialRequest, context: object
    ) -> pb.RevokeCredentialResponse:
        """Revokes the named credentials or a user's others, and returns those ended and what remains."""
        backend, caller = self._backend, current().caller
        if not (request.ids or request.others) or (request.name and not request.others):
            raise InvalidArgument("name the credentials, or ask for all others of a user", reason="FieldRequired")
        if len(request.ids) + len(request.keep) > IDS_MAX or set(request.ids) & set(request.keep):
            raise InvalidArgument(f"name at most {IDS_MAX} credentials, and keep none to revoke", reason="InvalidSpec")
        await backend.store.read_barrier()  # the credential may just have been made through another coordinator
        state, now_ms = self._with_sightings(), backend.clock.now_ms()
        if not 0 <= request.since_ms <= now_ms:
            raise InvalidArgument("the time since which to revoke must be in the past", reason="InvalidSpec")
        all_of = self._actor(request.name) if request.others else ""
        _check_may_manage(caller, all_of or caller.actor)
        within = "" if caller.may(Role.ADMIN, EVERYWHERE) else caller.actor
        every = credentials.inventory(state, now_ms)
        known = {credential.id for credential in every if not within or folded(credential.owner) == folded(within)}
        if not known.issuperset((*request.ids, *request.keep)) and not backend.remembers():
            raise NotFound(  # without the id: a secret may have been given in its place
                "one of these ids is not that of a credential that works",
                reason="CredentialNotFound",
                remedy="`cloudlessctl user credentials` lists them",
            )
        keep = tuple(sorted({*request.keep, origin.credential_id(caller)} - set(request.ids)))
        unrecorded = tuple(
            certificate
            for certificate in last_use.seen(backend)
            if recorded(backend.state, certificate.member, certificate.public_key_sha256) is None
        )
        command = RevokeCredentials(tuple(request.ids), all_of, keep, request.since_ms, within, unrecorded, now_ms)
        ended = credentials.selected(every, command)
        detail = ("dry_run=true " if request.dry_run else "") + " ".join(credential.id for credential in ended[:10])
        note_for_audit(resource=all_of or (ended[0].owner if ended else caller.actor), detail=detail)
        response = pb.RevokeCredentialResponse(
            ended=map(self._to_proto, ended), remaining=revocation.remaining(state, command, ended, now_ms=now_ms)
        )
        await backend.write_or_dry_run(command, dry_run=request.dry_run)
        return response

    def _actor(self, name: str) -> str:
        """Resolves a user's name to an actor, by default the caller. Only an administrator may name another user."""
        backend, caller = self._backend, current().caller
        if not name or caller.actor in (name, f"user/{name}"):
            return caller.actor
        _check_may_manage(caller, "")
        return removal.actor_named(Directory(backend.state, backend.config.oidc, now_ms=backend.clock.now_ms()), name)

    def _with_sightings(self) -> State:
        """Returns the state with the certificates that this coordinator has seen and not yet recorded."""
        return self._backend.dry_run(RecordCertificates(last_use.seen(self._backend)))[1]

    def _to_proto(self, credential: Credential) -> pb.Credential:
        """Converts the credential, adding its last use and whether the current caller is using it."""
        return pb.Credential(
            id=credential.id,
            kind=credential.kind,
            owner=credential.owner,
            description=credential.description,
            created_at_ms=credential.created_at_ms,
            expires_at_ms=credential.expires_at_ms,
            used_at_ms=credential.used_at_ms or self._backend.sightings.tokens.get(credential.id, 0),
            made_with=credential.made_with[-1].id if credential.made_with else "",
            current=credential.id == origin.credential_id(current().caller),
        )


def _check_may_manage(caller: Principal, actor: str) -> None:
    """Raises PermissionDenied unless the caller may manage the actor's credentials; "" stands for other users."""
    is_person = caller.in_person or caller.actor.startswith("oidc/")
    if not (caller.may(Role.ADMIN, EVERYWHERE) or (is_person and actor == caller.actor)):
        raise PermissionDenied(
            "a user manages their own credentials, with a certificate or a login, and an administrator everyone's",
            reason="Forbidden",
            remedy="ask an administrator",
        )


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["PeopleService"],
    Credentials,
    (
        Method("ListCredentials", ANY_USER, READ, "GET /v1/credentials"),
        Method("RevokeCredential", ANY_USER, WRITE, "POST /v1/credentials:revoke"),
    ),
)

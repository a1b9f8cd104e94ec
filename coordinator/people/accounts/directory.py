"""Collects what belongs to each person. Pure. A person of the provider is known while something names or belongs to
that person."""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from cloudless.api.v1 import access_pb2, auth_pb2, types_pb2
from cloudless.api.v1 import people_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.config.oidc import OidcConfig
from cloudless.coordinator.access.api_tokens.state import INVITATION, ApiToken, is_usable
from cloudless.coordinator.access.core import accounts
from cloudless.coordinator.access.core.accounts import OWN, PROVIDED, Account, folded
from cloudless.coordinator.access.login import audiences
from cloudless.coordinator.core.authority import MemberCertificate, recorded
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.devices.state import reaches
from cloudless.coordinator.network.ingress.links import site_url
from cloudless.coordinator.people.second_factors import state as factors
from cloudless.core.replacing import replace
from cloudless.resources.access.model import AccessDevice
from cloudless.resources.ingress.hosts import hosts_of
from cloudless.resources.ingress.model import Ingress


class Directory:
    """Indexes tokens, devices, certificates and sites by user. `presented`: the caller's certificate. That of the first
    administrator is not recorded until it is renewed."""

    def __init__(
        self, state: State, config: OidcConfig, *, now_ms: int, presented: Sequence[MemberCertificate] = ()
    ) -> None:
        """Indexes the usable tokens, devices and certificates by owner, and lists the sites with logins."""
        self._state, self._config, self._now_ms = state, config, now_ms
        self._tokens: defaultdict[str, list[ApiToken]] = defaultdict(list)
        self._devices: defaultdict[str, list[AccessDevice]] = defaultdict(list)
        self._certificates: defaultdict[str, list[MemberCertificate]] = defaultdict(list)
        self._sites = [ingress for _, ingress in sorted(state.table(Ingress).items()) if ingress.spec.login is not None]
        for token in sorted(state.table(ApiToken).values(), key=lambda token: (token.created_at_ms, token.id)):
            if is_usable(state, token, now_ms):
                self._tokens[folded(token.owner)].append(token)
        for device in sorted(state.table(AccessDevice).values(), key=lambda device: device.name):
            if reaches(state, device) is not None and not device.is_expired(now_ms):
                self._devices[folded(device.owner)].append(device)
        unrecorded = (
            certificate
            for certificate in presented
            if recorded(state, certificate.member, certificate.public_key_sha256) is None
        )
        for certificate in (*(known for _, known in sorted(state.table(MemberCertificate).items())), *unrecorded):
            self._certificates[certificate.member].append(certificate)

    def actors(self) -> list[str]:
        """Lists the actors of all known users: the fabric's own first, then those of the identity provider."""
        state = self._state
        named = (name for site in self._sites for name in audiences.names(site, self._config) if "*" not in name)
        known = (*self._tokens, *self._devices, *named, *(account.actor for account in state.table(Account).values()))
        provided = {folded(actor) for actor in known if actor.startswith(PROVIDED)}
        return [*(OWN + name for name in sorted(state.users)), *sorted(provided)]

    def person(self, actor: str) -> pb.Person:
        """Returns the actor's roles, status, tokens without their hashes, sessions, devices and sites."""
        person = pb.Person(name=actor.removeprefix(OWN), actor=actor)
        tokens = self._tokens.get(folded(actor), [])
        for token in tokens:
            if token.purpose == INVITATION:
                person.invitation_expires_at_ms = token.expires_at_ms
            else:
                listed = person.sessions if token.purpose or not actor.startswith(OWN) else person.tokens
                listed.append(to_proto(replace(token, secret_sha256=""), auth_pb2.ApiToken))
        person.devices.extend(
            to_proto(device, access_pb2.AccessDevice) for device in self._devices.get(folded(actor), ())
        )
        if actor.startswith(OWN):
            self._describe_user(person)
        else:
            bindings = next((token.bindings for token in reversed(tokens) if token.bindings), ())
            person.bindings.extend(to_proto(binding, types_pb2.RoleBinding) for binding in bindings)
            person.revoked = accounts.is_removed(self._state, actor)
        person.status = _status(person)
        if not person.revoked:
            person.sites.extend(self.sites(actor))
        return person

    def sites(self, actor: str) -> Iterator[pb.PersonSite]:
        """Yields the hosts with a login that admits this user."""
        tokens = self._tokens.get(folded(actor))
        for ingress in self._sites:
            if audiences.admits(ingress, actor, tokens[-1].groups if tokens else (), self._config):
                scheme = "http" if ingress.spec.redirect_to_https is False else "https"
                for host in filter(None, hosts_of(ingress.spec)):
                    path = next((rule.path for rule in ingress.spec.rules if rule.host == host), "")
                    url = "" if "*" in host else site_url(self._state, host, scheme=scheme) + (path or "/")
                    namespace, name = ingress.metadata.namespace, ingress.metadata.name
                    yield pb.PersonSite(namespace=namespace, ingress=name, host=host, url=url)

    def _describe_user(self, person: pb.Person) -> None:
        """Fills in the roles, password, second factor and certificates of one of the fabric's own users."""
        user = self._state.users[person.name]
        person.bindings.extend(to_proto(binding, types_pb2.RoleBinding) for binding in user.bindings)
        person.created_at_ms, person.revision, person.revoked = user.created_at_ms, user.revision, user.revoked
        person.invited_by = user.invited_by
        person.has_password = bool(accounts.password_hash(self._state, person.actor))
        if (factor := factors.find(self._state, person.actor)) is not None:
            person.has_second_factor, person.recovery_codes_left = True, len(factor.recovery_sha256)
        for certificate in () if user.revoked else self._certificates.get(person.actor, ()):
            person.certificates.add(
                public_key_sha256=certificate.public_key_sha256, expires_at_ms=certificate.expires_at_ms
            )


def _status(person: pb.Person) -> str:
    """Returns a user's status: revoked, invited, expired or active."""
    if person.revoked:
        return "revoked"
    if person.invited_by and not (person.has_password or person.certificates):
        return "invited" if person.invitation_expires_at_ms else "active" if person.devices else "expired"
    return "active"

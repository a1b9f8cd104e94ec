"""Describes whom a route, a port or a bucket admits. `Audience` has the fields of its message in exposure.proto."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.exposure import networks
from cloudless.exposure.networks import ALL, LOOPBACK, PRIVATE, Span
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.resources.ingress.model import IngressSpec
    from cloudless.resources.ingress.options import IngressCondition

ANYONE: Final = "anyone"
NETWORKS: Final = "networks"
USERS: Final = "users"
DEVICES: Final = "devices"
NOBODY: Final = "nobody"
KINDS: Final = (ANYONE, NETWORKS, USERS, DEVICES, NOBODY)
_NAMED_MAX: Final = 3


class Visitor(NamedTuple):
    address: str
    has_device: bool = False  # comes through the tunnel, with a device that may use the route
    user: str = ""  # logged in under this name
    groups: Collection[str] = ()
    passwords: Collection[str] = ()  # the secrets in which the visitor has a password
    checkers: Collection[str] = ()  # those that let the visitor pass
    credentials: Collection[str] = ()


@quick_frozen
class Audience:
    """Describes the clients that are admitted. A client must come from one of `networks` or be a private device, must
    not be in `except_networks`, and must pass each check that is set."""

    networks: tuple[str, ...] = ALL
    devices: bool = False
    except_networks: tuple[str, ...] = ()
    login_users: tuple[str, ...] = ()
    login_groups: tuple[str, ...] = ()
    password_secret: str = ""
    checker: str = ""
    credential: str = ""  # what the fabric itself asks for: "an access key" or "a role"
    device_networks: tuple[str, ...] = ()  # with `devices`, only those in these networks

    @property
    def kind(self) -> str:
        return _kind(self)

    def __str__(self) -> str:
        """Describes the audience in words that can follow "open to"."""
        if (kind := self.kind) == NOBODY:
            return NOBODY
        places = listed(self.except_networks, _NAMED_MAX)
        excepted = f", except from {places}" if places else ""
        if kind != USERS:
            return (ANYONE if kind == ANYONE else self._places()) + excepted
        origin = "" if networks.is_broad(self._addresses) else f", from {self._places()}"
        return " who are also ".join(self._checks()) + origin + excepted

    def admits(self, visitor: Visitor) -> bool:
        """Returns whether a visitor passes all of the audience's network, device and login checks."""
        is_device = visitor.has_device and networks.contains(self.device_networks or ALL, visitor.address)
        is_placed = networks.contains(self.networks, visitor.address) or (self.devices and is_device)
        return (
            is_placed
            and not networks.contains(self.except_networks, visitor.address)
            and (not self._has_login or self._names(visitor.user, visitor.groups))
            and self.password_secret in ("", *visitor.passwords)
            and self.checker in ("", *visitor.checkers)
            and self.credential in ("", *visitor.credentials)
        )

    def is_within(self, other: Audience) -> bool:
        """Returns whether `other` admits everybody whom this one does. In doubt it returns False."""
        if self.kind == NOBODY:
            return True
        if networks.minus(self._addresses, other._addresses):
            return False
        if self.devices:  # their addresses are a setting of the fabric
            theirs = other.networks + ((other.device_networks or ALL) if other.devices else ())
            is_placed = not networks.minus(networks.spans(self.device_networks or ALL[:1]), networks.spans(theirs))
            if not is_placed or networks.minus(
                networks.spans(other.except_networks), networks.spans(self.except_networks)
            ):
                return False
        is_named = self._has_login and all(other._names(user, ()) for user in self.login_users)
        return (
            (not other._has_login or (is_named and {*self.login_groups} <= {*other.login_groups}))
            and other.password_secret in ("", self.password_secret)
            and other.checker in ("", self.checker)
            and other.credential in ("", self.credential)
        )

    def drops_a_restriction(self, earlier: Audience) -> bool:
        """Returns whether a whole kind of restriction that `earlier` had is gone, as opposed to a longer list of users
        or networks, or one login in the place of another."""
        if any(earlier._checks()) and not any(self._checks()):
            return True
        was_limited = not networks.is_broad(earlier._addresses) or earlier.except_networks
        if was_limited and networks.is_broad(self._addresses) and not self.except_networks:
            return True
        return bool(networks.is_broad(self._addresses) > networks.is_broad(earlier._addresses)) or (
            bool(self._addresses) > bool(earlier._addresses)
        )

    @property
    def _addresses(self) -> tuple[Span, ...]:
        return networks.spans(self.networks, self.except_networks)

    @property
    def _has_login(self) -> bool:
        return bool(self.login_users or self.login_groups)

    def _names(self, user: str, groups: Collection[str]) -> bool:
        """Returns whether the login list names the user, the user's mail domain, or one of the groups."""
        domain = f"*@{user.rpartition('@')[2]}" if "@" in user else user
        return bool({user, domain} & {*self.login_users} or {*groups} & {*self.login_groups})

    def _checks(self) -> Iterator[str]:
        """Yields a phrase for each check that a client must pass: login, password, checker and credential."""
        if self._has_login:
            yield listed((*self.login_users, *(f"group {group}" for group in self.login_groups)), _NAMED_MAX)
        if self.password_secret:
            yield f"users with a password in secret {self.password_secret}"
        if self.checker:
            yield f"users whom {self.checker.partition('://')[2].partition('/')[0].partition('?')[0]} admits"
        if self.credential:
            yield f"users with {self.credential}"

    def _places(self) -> str:
        """Describes in words where clients may come from: private devices, networks, or both."""
        named = {LOOPBACK: "its own node", PRIVATE: "private networks"}.get(self.networks)
        limit = f" in {listed(self.device_networks, _NAMED_MAX)}" if self.device_networks else ""
        places = [f"private devices{limit}" if self.devices else "", named or listed(self.networks, _NAMED_MAX)]
        return " and ".join(filter(None, places))


@lru_cache(maxsize=256)  # the routes of an ingress usually share one audience
def _kind(audience: Audience) -> str:
    """Classifies an audience as nobody, users, anyone, devices or networks."""
    if not (addresses := audience._addresses) and not audience.devices:
        return NOBODY
    if any(audience._checks()):
        return USERS
    if networks.is_broad(addresses):
        return ANYONE
    return DEVICES if audience.devices else NETWORKS


CLOSED: Final = Audience(networks=())
ACCESS_KEY: Final = "an access key"


def of_ingress(spec: IngressSpec, when: Collection[IngressCondition] = ()) -> Audience:
    """Returns the audience of an ingress, narrowed by `when`, the conditions of one rule."""
    allowed = spec.allow_from or (() if spec.private else ALL)
    audience = Audience(
        networks=allowed,
        devices=spec.private,
        device_networks=spec.devices_from if spec.private else (),
        except_networks=spec.deny_from,
        login_users=spec.login.users if spec.login else (),
        login_groups=spec.login.groups if spec.login else (),
        password_secret=spec.basic_auth.secret if spec.basic_auth else "",
        checker=spec.forward_auth.url if spec.forward_auth else "",
        credential="a role in the fabric" if spec.console else "the webhook's secret" if spec.git_webhook else "",
    )
    for test in (condition for condition in when if condition.type == "client"):
        if test.negate:
            audience = replace(audience, except_networks=(*audience.except_networks, *test.values))
        else:
            audience = replace(audience, networks=networks.common(audience.networks, test.values))
    # Whoever is trusted to state a client's address can state any.
    if allowed and networks.is_broad(networks.spans(spec.trusted_proxies)):
        return replace(audience, networks=ALL, except_networks=())
    return audience


def of_port(node_address: str) -> Audience:
    """Returns the audience of a port bound to this address, regardless of firewalls, which the fabric cannot see."""
    if node_address and networks.contains(LOOPBACK, node_address):
        return Audience(networks=LOOPBACK)
    return Audience(networks=PRIVATE if node_address and networks.contains(PRIVATE, node_address) else ALL)


def of_bucket(public_access: str) -> Audience:
    """Returns a bucket's audience at an S3 endpoint. `policy` counts as open, as any key can publish an object."""
    return Audience() if public_access in ("read", "policy") else Audience(credential=ACCESS_KEY)

"""Defines what a namespace remembers of a restricted host, with the fields of the messages in exposure.proto."""

from __future__ import annotations

from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.exposure.audience import ANYONE, NOBODY, Audience
from cloudless.resources.ingress.model import IngressSpec


@quick_frozen
class KnownBypass:
    """Describes a way in that admits clients whom a guard does not."""

    name: str = ""  # the host of a route, or the port of a container
    path: str = ""
    audience: Audience = Audience()
    volumes: tuple[str, ...] = ()  # that it shares with the guard; empty: it leads to the same service
    agreed: bool = False

    def covers(self, other: KnownBypass) -> bool:
        """Returns whether `other` lets nobody reach anything beyond this one."""
        reaches_as_much = not self.volumes or (bool(other.volumes) and {*other.volumes} <= {*self.volumes})
        is_same_way = self.name == other.name and other.path.startswith(self.path)
        return is_same_way and reaches_as_much and other.audience.is_within(self.audience)


@quick_frozen
class HostGuard:
    """Holds the audience of one path of a host, and what that path has served."""

    host: str = ""
    path: str = ""
    audience: Audience = Audience()
    by_hand: IngressSpec | None = None  # only the restrictions that no file states
    declared: bool = False  # the files of `app` state the whole audience
    app: str = ""  # or Compose project
    ingress: str = ""
    serves: tuple[str, ...] = ()  # sorted; see `changes.surroundings`
    bypasses: tuple[KnownBypass, ...] = ()

    @property
    def address(self) -> str:
        return (self.host or "any host") + ("" if self.path == "/" else self.path)

    @property
    def restricts(self) -> bool:
        return self.audience.kind not in (ANYONE, NOBODY) or self.by_hand is not None


@quick_frozen
class HostAudienceSpec:
    guards: tuple[HostGuard, ...] = ()  # an open path is among them, so that it does not get the audience of its parent


@quick_frozen
class HostAudience:
    """Holds what a namespace remembers of a restricted host, and is named after that host. A record without a namespace
    only has a label for each namespace that remembers the host."""

    metadata: Metadata = Metadata()
    spec: HostAudienceSpec = HostAudienceSpec()
    revision: int = 0

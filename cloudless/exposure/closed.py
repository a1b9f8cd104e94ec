"""Defines the reasons of `IngressProblem` for which a proxy's settings keep a route closed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from cloudless.resources.ingress.model import IngressProblem

NOT_ENABLED: Final = "NotEnabled"
NOT_PUBLIC: Final = "EntryPointNotPublic"
NO_ENTRY_POINT: Final = "EntryPointMissing"
NO_MIDDLEWARE: Final = "MiddlewareMissing"
NO_PROXY_CONFIG: Final = "ProxyConfigMissing"
REMOVED: Final = "ProxyRemoved"
AMBIGUOUS: Final = "ProxyAmbiguous"
UNSUPPORTED: Final = "ProxySettingUnsupported"
REASONS: Final = frozenset(
    (NOT_ENABLED, NOT_PUBLIC, NO_ENTRY_POINT, NO_MIDDLEWARE, NO_PROXY_CONFIG, REMOVED, AMBIGUOUS, UNSUPPORTED)
)
ON_PURPOSE: Final = frozenset((NOT_ENABLED, NOT_PUBLIC, REMOVED))  # the others end when something missing arrives
_REPLACE: Final = "remove that setting, and use a login, forward or basic authentication, or an allow list"


class Closed(Exception):
    def __init__(self, reason: str, cause: str, remedy: str = _REPLACE) -> None:
        super().__init__(cause)
        self.reason, self.cause, self.remedy = reason, cause, remedy

    @property
    def problem(self) -> IngressProblem:
        from cloudless.resources.ingress.model import IngressProblem

        return IngressProblem(self.reason, f"it is not served: {self.cause}", self.remedy)

"""Implements AccessService, which evaluates a method's access rule for the caller without making the call."""

import difflib
from collections.abc import Callable, Mapping
from typing import Final

from cloudless.api.v1 import auth_pb2 as pb
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.rpc.access import ANY_USER, API, LOGIN, Rule, Scope, described, namespace_or_default
from cloudless.coordinator.rpc.backend import refuse_violations, required
from cloudless.coordinator.rpc.call import Principal, current
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.core.rules.validation import validate_name
from cloudless.errors import InvalidArgument

_NAME_LENGTH_MAX: Final = 80


class Access:
    def __init__(self, methods: Mapping[str, Method]) -> None:
        self._by_name = {method.name.lower(): method for path, method in methods.items() if path.startswith(API)}

    async def CanI(self, request: pb.CanIRequest, context: object) -> pb.CanIResponse:
        """Returns whether the caller may call the method in the namespace, and if not, why."""
        name, namespace = required(request.method, "method")[:_NAME_LENGTH_MAX], namespace_or_default(request.namespace)
        if namespace != EVERYWHERE:
            refuse_violations(validate_name(namespace, "namespace"))
        method = self._by_name.get(name.lower())
        if method is None:
            similar = [self._by_name[key].name for key in difflib.get_close_matches(name.lower(), self._by_name)]
            raise InvalidArgument(
                f"the API has no method {name!r}",
                reason="MethodUnknown",
                remedy=f"similar: {', '.join(similar)}" if similar else "see the API reference",
            )
        why_not = _why_not(current().caller, method.access, namespace)
        return pb.CanIResponse(allowed=not why_not, method=method.name, explanation=why_not)


def _why_not(caller: Principal, rule: Rule, namespace: str) -> str:
    """Returns why the rule denies the caller, or an empty string if it allows the call."""
    if rule is LOGIN:
        return ""
    if caller.kind not in rule.kinds:
        return "it is not for users"
    if rule.refuses_token_of(caller):
        return "it needs a client certificate" + (" or a login by password" if rule.or_password else "")
    where = EVERYWHERE if rule.scope is Scope.CLUSTER else namespace
    return "" if rule.role is None or caller.may(rule.role, where) else f"it needs {described(rule, where)}"


def servicer(methods: Callable[[], Mapping[str, Method]]) -> Servicer:
    """Declares the AccessService. `methods` returns the method table, of which this service is itself a part."""
    return Servicer(
        pb.DESCRIPTOR.services_by_name["AccessService"],
        lambda backend: Access(methods()),
        (Method("CanI", ANY_USER, READ, "GET /v1/can-i"),),
    )

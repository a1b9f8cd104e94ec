"""Evaluates role bindings (RBAC), per namespace or fabric-wide. Each role includes the lower ones."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from cloudless.core.model import Role, RoleBinding, User

EVERYWHERE: Final = "*"
_RANK: Final[Mapping[Role, int]] = {Role.TASKS: 0, Role.VIEWER: 1, Role.OPERATOR: 2, Role.ADMIN: 3}


def grants(bindings: Iterable[RoleBinding], role: Role, namespace: str) -> bool:
    """Returns whether a binding grants `role` or higher in `namespace`. Only a `*` binding grants `*`
    (cluster-wide)."""
    needed = _RANK[role]
    for binding in bindings:  # runs on every call, and `any` would double the cost
        if binding.namespace in (namespace, EVERYWHERE) and binding.role is not None and _RANK[binding.role] >= needed:
            return True
    return False


def grants_somewhere(bindings: Iterable[RoleBinding], role: Role) -> bool:
    """Returns whether any binding, in whichever namespace, has this role or a higher one."""
    return any(binding.role is not None and _RANK[binding.role] >= _RANK[role] for binding in bindings)


def highest(bindings: Iterable[RoleBinding], namespace: str) -> Role | None:
    """Returns the highest role that the bindings grant in the namespace, or None if they grant none there."""
    best = None
    for binding in bindings:
        if (role := binding.role) is not None and binding.namespace in (namespace, EVERYWHERE):
            best = role if best is None or _RANK[role] > _RANK[best] else best
    return best


def limited(bindings: Iterable[RoleBinding], limit: Sequence[RoleBinding]) -> tuple[RoleBinding, ...]:
    """Returns the intersection of `bindings` and `limit`: only the access that both grant."""
    common: dict[RoleBinding, None] = {}
    for binding in bindings:
        for other in limit:
            namespace = other.namespace if binding.namespace == EVERYWHERE else binding.namespace
            if binding.role is not None and other.role is not None and other.namespace in (namespace, EVERYWHERE):
                common[RoleBinding(min(binding.role, other.role, key=_RANK.__getitem__), namespace)] = None
    return tuple(common)


def is_cluster_admin(user: User) -> bool:
    """Returns whether the user may manage users, and can therefore grant any access."""
    return not user.revoked and grants(user.bindings, Role.ADMIN, EVERYWHERE)

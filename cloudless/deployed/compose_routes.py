"""Finds the routes that a Compose project's labels no longer declare. They stay public until deleted."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.deployed import Deployed
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.manifest import Parsed

_PROTECTIONS: Final = ("basic_auth", "forward_auth", "login", "allow_from", "deny_from", "private")


def former_routes(deployed: Deployed, read: Parsed) -> list[tuple[str, str, str]]:
    """The kind, namespace and name of what to delete, in order: a protected route goes after those that would inherit
    its requests. The routes of services that are not in `read`, such as those of other profiles, stay."""
    ours = [each for each in read.documents if COMPOSE_SERVICE in each.metadata.labels]
    services = {(e.key[0], e.metadata.labels.get(COMPOSE_PROJECT), e.metadata.labels[COMPOSE_SERVICE]) for e in ours}
    stated = {each.key for each in ours if each.kind.name == "Ingress"}
    try:
        found = list(deployed.listed("Ingress", [each.key for each in ours], COMPOSE_SERVICE))
    except FailedPrecondition as error:
        if error.reason != "UpgradeNotFinished":
            raise
        return []  # an older coordinator does not know the method
    former = []
    for there in sorted(found, key=lambda each: any(field.name in _PROTECTIONS for field, _ in each.spec.ListFields())):
        namespace, name, labels = there.metadata.namespace, there.metadata.name, there.metadata.labels
        is_ours = (namespace, labels.get(COMPOSE_PROJECT), labels[COMPOSE_SERVICE]) in services
        if is_ours and (namespace, name) not in stated:
            former.append(("Ingress", namespace, name))
            former += [("Secret", namespace, name)] if there.spec.basic_auth.secret == name else []
    return former

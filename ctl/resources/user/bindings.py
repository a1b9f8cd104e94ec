"""Defines and parses the option --role."""

from collections.abc import Sequence
from typing import Annotated, Final

import typer

from cloudless.api.v1 import types_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage

_ROLES: Final = {
    "tasks": types_pb2.ROLE_TASKS,
    "viewer": types_pb2.ROLE_VIEWER,
    "operator": types_pb2.ROLE_OPERATOR,
    "admin": types_pb2.ROLE_ADMIN,
}


_ROLE_HELP: Final = "tasks, viewer, operator or admin; repeatable. Without a namespace, it applies to all."
Roles = Annotated[tuple[str, ...], typer.Option("--role", metavar="ROLE[@NAMESPACE]", help=_ROLE_HELP)]


def _binding(text: str) -> types_pb2.RoleBinding:
    """Parses `ROLE` (everywhere) or `ROLE@NAMESPACE` into a role binding."""
    role, at, namespace = text.replace(":", "@", 1).partition("@")
    if role not in _ROLES or (at and not namespace):
        raise usage(
            f"--role: {text!r} is not a valid role",
            "use tasks, viewer, operator or admin, optionally with a namespace: operator@shop",
        )
    return types_pb2.RoleBinding(role=_ROLES[role], namespace=namespace or "*")


def role_bindings(app: App, texts: Sequence[str]) -> list[types_pb2.RoleBinding]:
    """Parses --role values into bindings, and rejects a role for all namespaces if -n is given."""
    bindings = [_binding(text) for text in texts]
    namespace = app.explicit_namespace
    if namespace and any(binding.namespace == "*" for binding in bindings):
        raise usage(
            f"-n {namespace} does not limit a role: a role without a namespace applies to all namespaces",
            f"write --role ROLE@{namespace}, or omit -n",
        )
    return bindings

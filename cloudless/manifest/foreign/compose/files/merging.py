"""Merges Compose documents by the specification's rules, for override files, `extends` and `include`.

Lists are concatenated. Their readers let a later item replace an earlier one with the same target.
"""

from __future__ import annotations

from typing import Final

from cloudless.manifest.compose_files import OVERRIDE, RESET
from cloudless.manifest.foreign.compose.values import as_list, as_mapping, at_of, is_null, native
from cloudless.yamlfile.loader import Mapping, Node, Scalar, Sequence

# Paths below a service, volume or network.
_REPLACED: Final = frozenset({"command", "entrypoint", "healthcheck.test"})
_LISTS: Final = frozenset({"dns", "dns_opt", "dns_search", "env_file", "label_file", "tmpfs"})
_HOSTS: Final = frozenset({"extra_hosts", "build.extra_hosts"})
_PAIRS: Final = frozenset(
    {"annotations", "environment", "labels", "sysctls", "deploy.labels"}
    | {"build.args", "build.labels", "build.additional_contexts", "build.ssh"}
)


def merged(base: Node | None, over: Node, path: tuple[str, ...] = ()) -> Node:
    """Returns `over` merged on top of `base`, changing neither. A !reset stays in the result until `without_resets`."""
    field = ".".join(path[2:])
    if base is None or is_null(base) or base.tag == RESET or over.tag in (RESET, OVERRIDE):
        return over
    if field in _REPLACED or ".".join(path[2:-1]) in _PAIRS | {"ulimits"}:
        return over
    if is_null(over):
        return base
    base, over = _long_form(base, field), _long_form(over, field)
    if isinstance(base, Sequence) and isinstance(over, Sequence):
        return Sequence(over.line, over.column, base.items + over.items)
    if not (isinstance(base, Mapping) and isinstance(over, Mapping)):
        return over
    result = Mapping(over.line, over.column, dict(base.items), dict(base.keys))
    for key, node in over.items.items():
        result.items[key] = merged(base.items.get(key), node, (*path, key))
        if key not in base.items or len(path) > 1:  # a service is shown where it was first defined
            result.keys[key] = over.keys[key]
    return result


def without_resets(node: Node) -> Node:
    """Returns a copy of the tree without the values that are tagged `!reset`."""
    if isinstance(node, Sequence):
        return Sequence(node.line, node.column, [without_resets(item) for item in node.items if item.tag != RESET])
    if isinstance(node, Mapping):
        items = {key: without_resets(value) for key, value in node.items.items() if value.tag != RESET}
        return Mapping(node.line, node.column, items, {key: node.keys[key] for key in items})
    return node


def hosts_as_list(node: Node | None) -> list[Node]:
    """Returns `extra_hosts` as a list of HOST=ADDRESS."""
    if not isinstance(node, Mapping):
        return as_list(node)
    return [
        native(f"{name}={address.text}", at_of(address)) if isinstance(address, Scalar) else address
        for name, addresses in node.items.items()
        if addresses.tag != RESET
        for address in as_list(addresses)
    ]


def _long_form(node: Node, field: str) -> Node:
    """Converts a field's short syntax into its long syntax, so that it can be merged."""
    at = at_of(node)
    if field in _LISTS | _HOSTS:
        return Sequence(*at, hosts_as_list(node) if field in _HOSTS else as_list(node))
    if field == "build" and isinstance(node, Scalar):
        return native({"context": node}, at)
    if field in _PAIRS or field in ("networks", "depends_on"):
        mapping = as_mapping(node)
        if field == "depends_on" and isinstance(mapping, Mapping) and mapping is not node:
            for name, place in mapping.keys.items():
                mapping.items[name] = native({"condition": "service_started", "required": True}, place)
        return mapping or node
    return node

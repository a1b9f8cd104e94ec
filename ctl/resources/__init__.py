"""Defines the resource types in `cloudlessctl`: how each is named, listed, printed, written and deleted.

The modules of this package are the framework, and import no type's package. Each type has a package whose `resource`
module defines a `Resource` named after it in upper case, such as `node.resource.NODE`. `find` imports it on first use.

Tables are built directly from protobuf messages, without converting them to domain objects.
"""

import difflib
from typing import Final

from cloudless.ctl.arguments import usage
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.resource import Cell, Query, Resource, TableContext, Watch
from cloudless.resources import Kind

__all__ = ["Cell", "Query", "Resource", "TableContext", "Watch", "find", "find_many", "load"]

# Names from Kubernetes, Nomad and Swarm that are not aliases, and the type to suggest for each.
_SUGGESTED: Final = {
    **dict.fromkeys(("alloc", "allocation", "instance"), "replica"),
    **dict.fromkeys(("allocs", "allocations", "instances", "replicaset", "replicasets", "rs"), "replicas"),
    **dict.fromkeys(("job", "statefulset", "sts", "daemonset", "ds", "app"), "workload"),
    **dict.fromkeys(("jobs", "statefulsets", "daemonsets", "apps", "all"), "workloads"),
    **dict.fromkeys(("device", "client", "machine", "host"), "node"),
    **dict.fromkeys(("devices", "clients", "machines", "hosts"), "nodes"),
}


def load(kind: Kind) -> Resource:
    resource: Resource = getattr(kind.load(__name__, "resource"), kind.name.upper())
    return resource


def find(word: str) -> Resource:
    """Returns the type with this singular, plural or alias. Raises InvalidArgument with a suggestion."""
    lower = word.lower()
    for kind in kinds.TYPES:
        if lower in kind.names:
            return load(kind)
    names = [name for kind in kinds.TYPES for name in (kind.singular, kind.plural)]
    close = [_SUGGESTED[lower]] if lower in _SUGGESTED else difflib.get_close_matches(lower, names, n=1, cutoff=0.6)
    known = ", ".join(kind.plural for kind in kinds.TYPES)
    remedy = f"did you mean {close[0]!r}?" if close else f"the types are {known}"
    if lower in ("task", "tasks"):
        remedy = "use `cloudlessctl task list` for forms and approvals, or `cloudlessctl get replicas` for containers"
    elif lower in ("pool", "pools"):
        remedy = "use `cloudlessctl workflow pool`"
    raise usage(f"unknown resource type {word!r}", remedy)


def find_many(word: str) -> Resource:
    """Works like `find`, for commands that act on a whole type. Also accepts `jobs` and `crons`, which filter
    workloads."""
    return load(kinds.WORKLOAD).subsets[word.lower()] if word.lower() in kinds.WORKLOAD_SUBSETS else find(word)

"""Each kind of thing once: its names, how it is listed and found, and its columns.

Every kind is a `Resource` (see `base`) in the module that is named after it; tokens and users are in `people`.
`RESOURCES` has them all, and `find` the one that a word names.

Columns and data are read from the proto messages themselves: no domain objects are built to print a table.
"""

from __future__ import annotations

import difflib
from typing import Final

from cloudless.ctl.arguments import usage
from cloudless.ctl.resources.cells import rough_bytes, rough_cpu
from cloudless.ctl.resources.event.resource import EVENT
from cloudless.ctl.resources.node.resource import NODE, exact_node, node_status
from cloudless.ctl.resources.policy.resource import POLICY
from cloudless.ctl.resources.replica.resource import REPLICA, away, port, replica_status, restarts
from cloudless.ctl.resources.resource import Cell, Moment, Query, Resource, Watch
from cloudless.ctl.resources.secret.resource import SECRET
from cloudless.ctl.resources.service.resource import SERVICE
from cloudless.ctl.resources.user.resource import TOKEN, USER, roles, token_status
from cloudless.ctl.resources.workload.resource import WORKLOAD, of_type, source

__all__ = [
    "EVENT",
    "NODE",
    "POLICY",
    "REPLICA",
    "RESOURCES",
    "SECRET",
    "SERVICE",
    "TOKEN",
    "USER",
    "WORKLOAD",
    "Cell",
    "Moment",
    "Query",
    "Resource",
    "Watch",
    "away",
    "exact_node",
    "find",
    "find_many",
    "node_status",
    "port",
    "replica_status",
    "restarts",
    "roles",
    "rough_bytes",
    "rough_cpu",
    "source",
    "token_status",
]

RESOURCES: Final = (WORKLOAD, NODE, REPLICA, SERVICE, EVENT, TOKEN, USER, POLICY, SECRET)

# How Kubernetes, Nomad and Swarm call these things.
_ELSEWHERE: Final = {
    **dict.fromkeys(("pod", "alloc", "allocation", "task", "instance"), "replica"),
    **dict.fromkeys(("pods", "po", "allocs", "allocations", "tasks", "instances", "replicaset", "replicasets", "rs"),
                    "replicas"),
    **dict.fromkeys(("deployment", "deploy", "job", "statefulset", "sts", "daemonset", "ds", "app"),
                    "workload"),
    **dict.fromkeys(("deployments", "jobs", "statefulsets", "daemonsets", "apps", "all"), "workloads"),
    **dict.fromkeys(("device", "client", "machine", "host"), "node"),
    **dict.fromkeys(("devices", "clients", "machines", "hosts"), "nodes"),
}  # fmt: skip

# Workloads of one type, where a whole type is meant.
_TYPES: Final = {"jobs": "job", "crons": "cron", "cronjobs": "cron", "cj": "cron"}


def find_many(word: str) -> Resource:
    """As `find`, for lists and what is done to all of a type: `jobs` and `crons` are workloads, and not all of them."""
    type = _TYPES.get(word.lower())
    return of_type(type) if type else find(word)


def find(word: str) -> Resource:
    """The kind that a word names: singular, plural or short. Raises InvalidArgument with what was probably meant."""
    lower = word.lower()
    for resource in RESOURCES:
        if lower in (resource.singular, resource.plural, *resource.short):
            return resource
    if lower in _ELSEWHERE:
        raise usage(f"there is no type {word!r}", f"did you mean {_ELSEWHERE[lower]!r}?")
    names = [name for resource in RESOURCES for name in (resource.singular, resource.plural)]
    close = difflib.get_close_matches(lower, names, n=1, cutoff=0.6)
    kinds = ", ".join(resource.plural for resource in RESOURCES)
    raise usage(f"there is no type {word!r}", f"did you mean {close[0]!r}?" if close else f"the types are {kinds}")

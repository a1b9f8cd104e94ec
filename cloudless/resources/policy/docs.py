"""Field docs for `cloudlessctl explain policy`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cloudless.core import policy

_CONTAINERS: Final = "Patterns over the names of the containers that it is about; all when left out."

POLICY_DOCS: Final[Mapping[Any, Mapping[str, str]]] = {
    policy.PolicySpec: {
        "description": "What it is for.",
        "priority": "0 to 1000; of what several policies find, that of the highest is told first. It decides nothing.",
        "match": "Which workloads it is about; all when left out.",
        "rules": "What is denied, allowed and reported; one or more.",
    },
    policy.PolicyMatch: {
        "namespaces": "Patterns over namespaces.",
        "exclude_namespaces": "Patterns over namespaces that it is not about.",
        "labels": "Labels that a workload has; values are patterns.",
        "types": "Types of workloads: service, system, job or cron.",
        "actors": "Patterns over who writes, as user/alice; it is then about writes alone, and not about placements.",
        "roles": "Patterns over the highest role of who writes, in the workload's namespace; about writes alone, too.",
    },
    policy.PolicyRule: {
        "name": "Name within the policy; reasons tell it.",
        "effect": "deny wins always; allow denies what no allow rule of its type accepts; audit reports and lets pass.",
        "message": "Told to whom it refuses, before the reason.",
        "images": "Images and modules by name.",
        "registries": "Where images come from.",
        "signatures": "Images that must be signed; the node verifies it before a start.",
        "capabilities": "Capabilities that containers add or must drop.",
        "privileged": "Privileged containers.",
        "host_namespaces": "The host's network, processes and IPC.",
        "host_ports": "Ports of the node.",
        "volumes": "Volumes by kind.",
        "resources": "Requests, limits and replicas.",
        "node_selector": "Labels of nodes that a workload asks for.",
        "egress": "Where workloads may connect to outside of the fabric.",
        "security_context": "What must hold for each container's security context.",
        "sources": "What containers are made of: images, modules or processes.",
        "cel": "Expression over spec, metadata, actor and namespace that is true for what the rule is about.",
    },
    policy.ImageCondition: {
        "references": "Patterns over the full name, as in docker.io/library/nginx:1.27.",
        "registries": "Patterns over the registry.",
        "repositories": "Patterns over the repository, as in library/nginx.",
        "tags": "Patterns over the tag; latest where neither tag nor digest is given.",
        "digests": "Patterns over the digest.",
        "require_digest": "Whether the image must be pinned by a digest.",
    },
    policy.RegistryCondition: {"hosts": "Patterns over host[:port], as in docker.io or *.example.com:5000."},
    policy.SignatureCondition: {
        "references": "Patterns over the full name of the images that it is about.",
        "keys": "Public keys, PEM, one of which must have signed.",
    },
    policy.CapabilityCondition: {
        "add": "Patterns over the capabilities that are added; all of them when left out.",
        "require_drop": "Capabilities that must be dropped; dropping ALL drops each.",
    },
    policy.PrivilegedCondition: {"containers": _CONTAINERS},
    policy.HostNamespaceCondition: {
        "network": "The host's network; all three when none is stated.",
        "pid": "The host's processes.",
        "ipc": "The host's IPC.",
    },
    policy.HostPortCondition: {
        "ports": "Numbers and ranges, as in 80 and 1-1023; all when left out.",
        "protocols": "TCP or UDP; both when left out.",
    },
    policy.VolumeCondition: {
        "kinds": "ephemeral, secret or config; all when left out.",
        "max_size_bytes": "Most that an ephemeral volume may hold; it must then have a limit.",
    },
    policy.ResourceCondition: {
        "containers": _CONTAINERS,
        "require_requests": "Requests that must be stated: cpu, memory, storage, egress or pids.",
        "require_limits": "Limits that must be stated.",
        "min_requests": "Least that each container requests.",
        "max_requests": "Most that each container requests.",
        "min_limits": "Lowest limits.",
        "max_limits": "Highest limits; a container without one has none and is above.",
        "max_limit_percent_of_request": "How far a limit may be above its request; 200 is twice as much.",
        "max_replicas": "Most replicas of a workload, or replicas of a run at the same time.",
    },
    policy.NodeSelectorCondition: {
        "required": "Labels that the node selector must ask for; values are patterns.",
        "forbidden": "Patterns over labels that it must not ask for.",
    },
    policy.EgressCondition: {
        "destinations": 'Networks and names, as in a workload\'s own egress; "*" or left out: everything.',
        "ports": "Ranges of ports; all of them when left out.",
    },
    policy.SELinuxCondition: {
        "users": "Patterns over the label's user.",
        "roles": "Patterns over its role.",
        "types": "Patterns over its type.",
        "levels": "Patterns over its level.",
    },
    policy.SecurityContextCondition: {
        "containers": _CONTAINERS,
        "run_as_non_root": "Whether something must keep containers from running as root.",
        "run_as_user": "Ranges in which the user id must be stated.",
        "run_as_group": "Ranges in which the group id must be stated.",
        "read_only_root_filesystem": "Whether the root file system must be read-only.",
        "seccomp_types": "Types of seccomp profiles; one that is not stated is RuntimeDefault.",
        "app_armor_types": "Types of AppArmor profiles; one that is not stated is RuntimeDefault.",
        "se_linux": "What the SELinux label must be.",
        "runtime_classes": "Runtime classes; one that is not stated follows from the container.",
        "sysctls": "Patterns over the kernel settings that may be set.",
        "forbidden_sysctls": "Patterns over the kernel settings that may not be set.",
    },
    policy.SourceCondition: {
        "kinds": "image, module or process; all when left out.",
        "programs": "Patterns over a process's program or a module's name.",
    },
}

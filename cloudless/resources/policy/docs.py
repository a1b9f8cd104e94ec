"""Holds the field docs for `cloudlessctl explain policy`."""

from __future__ import annotations

from typing import Final

from cloudless.core import policy
from cloudless.core.fields import Declarations, Declared

_CONTAINERS: Final = "Patterns for the names of the containers to check; all when left out."

POLICY_DOCS: Final[Declarations] = {
    policy.PolicySpec: {
        "description": "Purpose of the policy.",
        "priority": (
            "0 to 1000; findings of higher-priority policies are reported first. It does not affect the decision."
        ),
        "match": "Workloads that the policy applies to; all when left out.",
        "rules": "One or more deny, allow or audit rules.",
        "allow_unsandboxed": "Let matching workloads run under proot, which is no sandbox, unless they say otherwise.",
    },
    policy.PolicyMatch: {
        "namespaces": Declared("Patterns for namespaces.", if_empty="all of them match"),
        "exclude_namespaces": "Patterns for namespaces to exclude.",
        "labels": "Labels that a workload must have; values are patterns.",
        "types": Declared("Types of workloads: service, system, job or cron.", if_empty="all of them match"),
        "actors": Declared(
            "Patterns for the caller, as in user/alice; the policy then applies only to writes, not to placement.",
            if_empty="all of them match",
        ),
        "roles": Declared(
            "Patterns for the caller's highest role in the workload's namespace; the policy then applies only to "
            "writes.",
            if_empty="all of them match",
        ),
    },
    policy.PolicyRule: {
        "name": "Name within the policy; it appears in denial messages.",
        "effect": "deny always wins; allow denies anything that no allow rule of its type accepts; audit only reports.",
        "message": "Message shown to a denied caller, before the reason.",
        "images": "Images and modules by name.",
        "registries": "Registries that images come from.",
        "signatures": "Images that must be signed; the node verifies the signature before each start.",
        "capabilities": "Capabilities that containers add or must drop.",
        "privileged": "Privileged containers.",
        "host_namespaces": "The host's network, PID and IPC namespaces.",
        "host_ports": "Ports of the node.",
        "host_access": "Host paths and devices.",
        "ingress_hosts": "Host names of ingresses; only in a fabric-wide policy.",
        "volumes": "Volumes by kind.",
        "resources": "Requests, limits and replicas.",
        "node_selector": "Node labels in a workload's node selector.",
        "egress": "Destinations outside the fabric that workloads may connect to.",
        "security_context": "Requirements on each container's security context.",
        "sources": "Program sources of containers: images, modules or processes.",
        "cel": "CEL expression over spec, metadata, actor and namespace; the rule matches when it is true.",
    },
    policy.ImageCondition: {
        "references": "Patterns for the full name, as in docker.io/library/nginx:1.27.",
        "registries": "Patterns for the registry.",
        "repositories": "Patterns for the repository, as in library/nginx.",
        "tags": "Patterns for the tag; an image with neither tag nor digest counts as latest.",
        "digests": "Patterns for the digest.",
        "require_digest": "Whether the image must be pinned by a digest.",
    },
    policy.RegistryCondition: {"hosts": "Patterns for host[:port], as in docker.io or *.example.com:5000."},
    policy.SignatureCondition: {
        "references": "Patterns for the full names of the images to check.",
        "keys": "Public keys (PEM); an image must be signed with one of them.",
    },
    policy.CapabilityCondition: {
        "add": Declared(
            "Patterns for the capabilities that are added; all of them when left out.", if_empty="all of them match"
        ),
        "require_drop": "Capabilities that must be dropped; dropping ALL satisfies this.",
    },
    policy.PrivilegedCondition: {"containers": Declared(_CONTAINERS, if_empty="all of them match")},
    policy.HostNamespaceCondition: {
        "network": "The host's network; all three namespaces, host paths and devices when none is set.",
        "pid": "The host's processes.",
        "ipc": "The host's IPC.",
    },
    policy.HostPortCondition: {
        "ports": Declared("Numbers and ranges, as in 80 and 1-1023; all when left out.", if_empty="all of them match"),
        "protocols": Declared("TCP or UDP; both when left out.", if_empty="all of them match"),
    },
    policy.HostAccessCondition: {
        "paths": Declared(
            "Patterns for host paths, as in /srv/media/*; all paths and devices when both lists are left out.",
            if_empty="all paths and devices match, unless the other list has entries",
        ),
        "devices": "Patterns for device files and CDI names, as in /dev/ttyUSB* and nvidia.com/gpu=*.",
        "require_read_only": "Whether host paths must be mounted read-only.",
    },
    policy.IngressHostCondition: {
        "domains": "example.org is that name and all below it, *.example.org only those below, and * every name.",
    },
    policy.VolumeCondition: {
        "kinds": Declared(
            "ephemeral, secret, config, configMap, projected, persistent or hostPath; all when left out.",
            if_empty="all of them match",
        ),
        "max_size_bytes": Declared(
            "Maximum size of an ephemeral volume, which must then have a size limit.", if_empty="there is no limit"
        ),
    },
    policy.ResourceCondition: {
        "containers": Declared(_CONTAINERS, if_empty="all of them match"),
        "require_requests": "Requests that must be set: cpu, memory, storage, egress or pids.",
        "require_limits": "Limits that must be set.",
        "min_requests": "Minimum requests per container.",
        "max_requests": "Maximum requests per container.",
        "min_limits": "Minimum limits per container.",
        "max_limits": "Maximum limits per container; a container without a limit exceeds them.",
        "max_limit_percent_of_request": Declared(
            "Maximum limit as a percentage of the request; 200 is twice the request.", if_empty="there is no limit"
        ),
        "max_replicas": Declared(
            "Maximum replicas of a workload, or parallel replicas of a run.", if_empty="there is no limit"
        ),
    },
    policy.NodeSelectorCondition: {
        "required": "Labels that the node selector must contain; values are patterns.",
        "forbidden": "Patterns for labels that the node selector must not contain.",
    },
    policy.EgressCondition: {
        "destinations": Declared(
            'Networks and host names, as in a workload\'s egress rules; all when "*" or left out.',
            if_empty="all of them match",
        ),
        "ports": Declared("Ranges of ports; all of them when left out.", if_empty="all of them match"),
    },
    policy.SELinuxCondition: {
        "users": "Patterns for the label's user.",
        "roles": "Patterns for its role.",
        "types": "Patterns for its type.",
        "levels": "Patterns for its level.",
    },
    policy.SecurityContextCondition: {
        "containers": Declared(_CONTAINERS, if_empty="all of them match"),
        "run_as_non_root": "Whether containers must be prevented from running as root.",
        "run_as_user": "Allowed ranges of the user id, which must be set.",
        "run_as_group": "Allowed ranges of the group id, which must be set.",
        "read_only_root_filesystem": "Whether the root file system must be read-only.",
        "seccomp_types": "Seccomp profile types; an unset profile counts as RuntimeDefault.",
        "app_armor_types": "AppArmor profile types; an unset profile counts as RuntimeDefault.",
        "se_linux": "Requirements on the SELinux label.",
        "runtime_classes": "Runtime classes; an unset class is inferred from the container.",
        "sysctls": "Patterns for allowed sysctls.",
        "forbidden_sysctls": "Patterns for forbidden sysctls.",
    },
    policy.SourceCondition: {
        "kinds": Declared("image, module or process; all when left out.", if_empty="all of them match"),
        "programs": "Patterns for a process's program or a module's name.",
    },
}

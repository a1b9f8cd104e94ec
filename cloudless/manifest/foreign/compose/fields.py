"""Lists every field of the Compose Specification, and whether it is honoured, ignored with a warning, or refused."""

from __future__ import annotations

from typing import Final

from cloudless.manifest.foreign.field_table import Field, Table, honoured, ignored, refused, satisfied


def _table(name: str, fields: dict[str, Field], *plain: str) -> Table:
    """Builds a sorted table of `fields`, and of the `plain` ones, which are honoured without a note."""
    return Table(name, dict(sorted(({key: honoured() for key in plain} | fields).items())), extensions=True)


_OFF: Final = ("false", "0")
_WINDOWS: Final = ignored("it applies only to Windows containers", unless=("0", "default"), is_harmless=True)
_REALTIME: Final = refused("real-time scheduling is not available", unless=("0",))
_MAC: Final = ignored("the replica gets a generated MAC address")
_NO_MODELS: Final = refused("it needs Docker Model Runner", "run the model server as a service")
_BUILDX: Final = ignored("it is not passed to the builder", "build the image yourself to use it", unless=_OFF)
_TEMPLATE: Final = refused("templates are not rendered", "render the file first")
_AS_SERVICE: Final = honoured("only the service's own value; a hook runs with the container's settings")

INCLUDE: Final = _table("include", {"path": honoured("local files only")}, "env_file", "project_directory")
EXTENDS: Final = _table("extends", {"file": honoured("local files only")}, "service")
ENV_FILE: Final = _table("env_file", {}, "path", "format", "required")
ULIMIT: Final = _table("ulimits", {}, "soft", "hard")
EXTERNAL: Final = _table("external", {}, "name")
OWN_VOLUME: Final = Table(
    "volume x-cloudless",
    {
        "size": honoured("a fixed size, such as 10Gi"),
        "node": honoured(),
        "disk": honoured("a directory on another disk of that node"),
        "writers": honoured("many: several replicas of one program may write it"),
        "protection": honoured("none: no default standby or snapshots"),
        **dict.fromkeys(("snapshots", "standby", "failover"), honoured("as in a Volume manifest")),
    },
)
OWN_SERVICE: Final = Table(
    "service x-cloudless",
    {
        "data": honoured("mount paths whose local directory is imported once"),
        "settings": honoured("mount paths whose local directory is mirrored at each apply"),
        "volumes": honoured("by mount path, for the Volume of a local directory", of=OWN_VOLUME),
        "sleepAfter": honoured("replaces the project's; `never` keeps the service awake"),
    },
)
REGISTRY: Final = Table(
    "x-cloudless.registries",
    {
        **dict.fromkeys(("username", "password"), honoured("stored in a secret of the project")),
        "secret": honoured("a registry secret of the namespace, in place of both"),
    },
)
OWN_PROJECT: Final = Table(
    "x-cloudless",
    {
        "registries": honoured("credentials, by the host of a registry", of=REGISTRY),
        "updates": honoured("the app's update settings, as in an App manifest"),
        "sleepAfter": honoured("the time without traffic after which the services sleep, such as 15m"),
    },
)
OWN_NETWORK: Final = Table(
    "network x-cloudless", {"namespaces": honoured("other namespaces whose apps may join, if they list this one")}
)
BUILD_SECRET: Final = _table(
    "build secrets",
    dict.fromkeys(("uid", "gid", "mode"), ignored("the Dockerfile's RUN --mount decides it")),
    "source",
    "target",
)
BUILD: Final = _table(
    "build",
    {
        "secrets": honoured(of=BUILD_SECRET),
        "ulimits": honoured(of=ULIMIT),
        "platforms": honoured("one platform; of several, that of the nodes is built"),
        "entitlements": refused("builds get no additional privileges", "build the image yourself"),
        "privileged": refused("builds get no additional privileges", "build the image yourself", unless=_OFF),
        "isolation": _WINDOWS,
        **dict.fromkeys(("cache_from", "cache_to", "no_cache_filter", "provenance", "sbom"), _BUILDX),
    },
    *("context", "dockerfile", "dockerfile_inline", "args", "ssh", "labels", "no_cache", "additional_contexts"),
    *("network", "pull", "target", "shm_size", "extra_hosts", "tags"),
)
OWN_GPU: Final = Table(
    "GPU x-cloudless",
    {"shared": honoured("others that share may use the same GPUs"), "minMemory": honoured("of each GPU, such as 15Gi")},
)
GPU: Final = _table(
    "gpus and reserved devices",
    {
        "driver": honoured("nvidia, amd or cdi"),
        "count": honoured("a number of GPUs for each replica alone; all shares those of the node"),
        "x-cloudless": honoured(of=OWN_GPU),
        "capabilities": honoured("gpu and its subsets; the CDI device provides them all"),
        "options": refused("CDI devices take no options"),
    },
    "device_ids",
)
LIMITS: Final = _table("deploy.resources.limits", {}, "cpus", "memory", "pids")
RESERVATIONS: Final = _table(
    "deploy.resources.reservations",
    {
        "devices": honoured("as CDI devices, which need a host grant", of=GPU),
        "generic_resources": refused("nodes do not count such resources", "use node labels and placement.constraints"),
    },
    "cpus",
    "memory",
)
RESOURCES: Final = _table(
    "deploy.resources",
    {"limits": honoured("a limit reserves nothing", of=LIMITS), "reservations": honoured(of=RESERVATIONS)},
)
UPDATE: Final = _table(
    "deploy.update_config",
    {
        "delay": honoured("as the time for which a new replica must be ready, like monitor"),
        "failure_action": honoured("pause and rollback; continue is treated as pause, with a warning"),
        "max_failure_ratio": ignored("a rollout stops when its new replicas do not become ready", unless=("0",)),
    },
    *("parallelism", "monitor", "order"),
)
RESTART: Final = _table(
    "deploy.restart_policy",
    {"delay": honoured("the first delay, which then doubles"), "window": honoured("the time that resets the delay")},
    *("condition", "max_attempts"),
)
PREFERENCE: Final = _table("deploy.placement.preferences", {}, "spread")
PLACEMENT: Final = _table(
    "deploy.placement",
    {
        "constraints": honoured("== and != on node.labels, hostname, id and platform; node.role is refused"),
        "preferences": honoured(of=PREFERENCE),
        "max_replicas_per_node": honoured("1, or at least the number of replicas"),
    },
)
DEPLOY: Final = _table(
    "deploy",
    {
        "mode": honoured("global runs a replica on each node, and the job modes run to completion"),
        "endpoint_mode": honoured("dnsrr gives a headless service, unless ports are published"),
        "labels": honoured("as annotations of the workload, and Traefik's and Caddy's as ingresses"),
        "rollback_config": ignored("a rollback proceeds like an update"),
        "update_config": honoured("without it, the old replica stops before the new one starts", of=UPDATE),
        "resources": honoured(of=RESOURCES),
        "restart_policy": honoured(of=RESTART),
        "placement": honoured(of=PLACEMENT),
    },
    "replicas",
)
_OWNER: Final = honoured("files belong to root; for another owner they are made readable by all, with a warning")
GRANT: Final = _table("service configs and secrets", {"uid": _OWNER, "gid": _OWNER}, "source", "target", "mode")
DEPENDENCY: Final = _table(
    "depends_on",
    {"restart": honoured("the service restarts when its dependency is updated, or with `compose restart`")},
    *("condition", "required"),
)
DEVICE: Final = _table("devices", {}, "source", "target", "permissions")
HEALTHCHECK: Final = _table(
    "healthcheck", {}, "disable", "interval", "retries", "test", "timeout", "start_period", "start_interval"
)
ATTACHMENT: Final = _table(
    "service networks",
    {
        "aliases": honoured("they resolve in the whole namespace"),
        "ipv4_address": honoured("the project's services on the network reach it there; a program cannot bind it"),
        "ipv6_address": honoured("a warning that it is not assigned; refused if another setting uses the address"),
        "interface_name": ignored("a replica has one interface, eth0", unless=("eth0",)),
        "link_local_ips": ignored("the replica does not get these addresses"),
        "mac_address": _MAC,
        "driver_opts": ignored("the fabric's network has no driver options"),
        **dict.fromkeys(("priority", "gw_priority"), satisfied("a replica has one interface and one gateway")),
    },
)
PORT: Final = _table(
    "ports",
    {
        "published": honoured("on every node; of a range for one target, the first port or else any free one"),
        "host_ip": honoured("only nodes that have the address open the port"),
        "protocol": honoured("tcp and udp"),
        "mode": satisfied("every node forwards the port to a replica"),
        **dict.fromkeys(("name", "app_protocol"), satisfied("it only describes the port")),
    },
    "target",
)
HOOK: Final = _table(
    "post_start and pre_stop",
    dict.fromkeys(("user", "privileged", "working_dir"), _AS_SERVICE)
    | {"environment": honoured("through the image's env program")},
    "command",
)
PRE_START: Final = _table(
    "pre_start",
    {"per_replica": honoured("a service with several replicas must set it to true")},
    *("command", "image", "user", "privileged", "working_dir", "environment"),
)
BIND: Final = _table(
    "service volumes: bind",
    {
        "propagation": refused(
            "the container would not see the file systems that are mounted below the path",
            "leave it out, and mount each of them by its own path",
            unless=("private", "rprivate"),
        ),
        "recursive": ignored("the mounts below a host path are included", unless=("enabled",)),
        "selinux": satisfied("the node labels its volumes, and never relabels a host path"),
    },
    "create_host_path",
)
VOLUME_OPTIONS: Final = _table(
    "service volumes: volume", {"labels": ignored("the volume does not get these labels")}, "nocopy", "subpath"
)
TMPFS: Final = _table("service volumes: tmpfs", {}, "size", "mode")
MOUNT: Final = _table(
    "service volumes",
    {
        "type": honoured("volume, bind and tmpfs"),
        "consistency": satisfied("a mount is always consistent"),
        "bind": honoured(of=BIND),
        "volume": honoured(of=VOLUME_OPTIONS),
        "tmpfs": honoured(of=TMPFS),
        "image": refused("an image cannot be mounted", "copy its files into a volume with pre_start"),
    },
    *("source", "target", "read_only"),
)
SERVICE: Final = _table(
    "service",
    {
        "x-cloudless": honoured(of=OWN_SERVICE),
        "annotations": honoured("as annotations of the workload"),
        "attach": satisfied("apply never follows logs"),
        "blkio_config": ignored("disk bandwidth is not limited"),
        "build": honoured("with the local docker, podman or buildah", of=BUILD),
        "cgroup": refused("a container has its own cgroup namespace", unless=("private",)),
        "cgroup_parent": ignored("replicas run in the agent's cgroup for workloads"),
        "configs": honoured(of=GRANT),
        "container_name": honoured("as a DNS name; the fabric names the replicas"),
        "cpu_count": _WINDOWS,
        "cpu_percent": _WINDOWS,
        "cpu_rt_period": _REALTIME,
        "cpu_rt_runtime": _REALTIME,
        "cpu_shares": ignored("CPU is shared by reservation", "set deploy.resources.reservations.cpus", unless=_OFF),
        "cpuset": ignored("the container may run on every CPU of its node", "limit it with cpus"),
        "credential_spec": _WINDOWS,
        "depends_on": honoured(of=DEPENDENCY),
        "deploy": honoured(of=DEPLOY),
        "develop": ignored("files are not watched", "apply again after a change"),
        "device_cgroup_rules": ignored("only the devices under `devices` can be opened"),
        "devices": honoured("paths and CDI names, which need a host grant", of=DEVICE),
        "entrypoint": honoured("an empty one needs a command"),
        "env_file": honoured(of=ENV_FILE),
        "expose": satisfied("every port is open to the services on the same network"),
        "extends": honoured(of=EXTENDS),
        "external_links": honoured("services of the namespace resolve by name; an alias is refused"),
        "gpus": honoured("as CDI devices, which the node's owner must list", of=GPU),
        "healthcheck": honoured("the image's HEALTHCHECK when left out", of=HEALTHCHECK),
        "ipc": honoured("host, private and shareable"),
        "isolation": _WINDOWS,
        "labels": honoured("as annotations of the workload, and Traefik's and Caddy's as ingresses"),
        "logging": ignored(
            "the node keeps and rotates the logs", "to send them elsewhere, set the agent's log_shipping"
        ),
        "mac_address": _MAC,
        "mem_swappiness": ignored("the node decides what is swapped", unless=("0", "-1")),
        "memswap_limit": ignored("a memory limit allows no additional swap", unless=("0",)),
        "models": _NO_MODELS,
        "network_mode": honoured("bridge, host, none, and a service of the project, whose replica it joins"),
        "networks": honoured("through network policies, if some services share no network", of=ATTACHMENT),
        "oom_kill_disable": ignored("a container that exceeds its memory is killed", unless=_OFF),
        "oom_score_adj": ignored("the agent decides the order of eviction", unless=("0",)),
        "pid": honoured("only host"),
        "platform": honoured("selects the nodes; nothing is emulated"),
        "ports": honoured(of=PORT),
        "post_start": honoured(of=HOOK),
        "pre_start": honoured("as init containers, which run for each new replica", of=PRE_START),
        "pre_stop": honoured(of=HOOK),
        "provider": refused("it needs a Docker plugin on the local machine", "run the dependency as a service"),
        "pull_policy": honoured("daily, weekly and every_* check the registry at each `compose up`"),
        "pull_refresh_after": ignored("pull_policy alone decides when the registry is checked"),
        "restart": honoured("the service runs once when left out"),
        "runtime": honoured("runc, crun, runsc and kata; nvidia asks for all GPUs through CDI"),
        "secrets": honoured(of=GRANT),
        "security_opt": honoured("no-new-privileges, label, apparmor and seccomp=unconfined"),
        "storage_opt": honoured("only size"),
        "sysctls": honoured("those of the container's namespaces; uncommon ones need a host grant"),
        "ulimits": honoured(of=ULIMIT),
        "use_api_socket": refused("nodes do not run Docker, so there is no API socket", unless=_OFF),
        "userns_mode": ignored("the container's user ids are the node's", unless=("host",)),
        "uts": ignored("the replica has its own host name", "set hostname"),
        "volumes": honoured(of=MOUNT),
        "volumes_from": honoured("services of the project"),
    },
    *("cap_add", "cap_drop", "command", "cpu_period", "cpu_quota", "cpus", "dns", "dns_opt", "dns_search"),
    *("domainname", "environment", "extra_hosts", "group_add", "hostname", "image", "init", "label_file", "links"),
    *("mem_limit", "mem_reservation", "pids_limit", "privileged", "profiles", "read_only", "scale", "shm_size"),
    *("stdin_open", "stop_grace_period", "stop_signal", "tmpfs", "tty", "user", "working_dir"),
)
NETWORK: Final = _table(
    "network",
    {
        "name": honoured("the apps of a namespace that use one name share the network"),
        "driver": honoured("bridge, overlay and host; a replica cannot have an address on the LAN"),
        "driver_opts": honoured("encrypted always holds, enable_icc=false is refused, and others give a warning"),
        "ipam": ignored(
            "the fabric assigns the addresses, from its own subnets", "remove it, and any setting that names its subnet"
        ),
        "external": honoured("it joins the apps that name it, and the projects of `apply`", of=EXTERNAL),
        "internal": honoured("a service with only internal networks cannot connect outside the fabric"),
        "enable_ipv4": ignored("every replica has an IPv4 address", unless=("true",)),
        "enable_ipv6": ignored("service names resolve to IPv4 addresses", unless=_OFF),
        "attachable": satisfied("any workload of the namespace can join"),
        "labels": satisfied("they are for Docker's tools"),
        "x-cloudless": honoured(of=OWN_NETWORK),
    },
)
VOLUME: Final = _table(
    "volume",
    {
        "name": honoured("with - for characters that a name cannot have"),
        "driver": refused("there are no volume plugins", "for NFS or SMB, use the driver local with driver_opts",
                          unless=("local",)),
        "driver_opts": honoured("size, a bind of a path, a tmpfs that one container mounts, and shares of the types "
                                "nfs, nfs4 and cifs"),
        "external": honoured("a Volume that already exists in the namespace", of=EXTERNAL),
        "labels": honoured("as annotations"),
        "x-cloudless": honoured(of=OWN_VOLUME),
    },
)  # fmt: skip
_FILE: Final = {
    "name": honoured("the name of an external one"),
    "external": honoured("it must exist in the namespace, with its name as the key", of=EXTERNAL),
    "labels": satisfied("they are for Docker's tools"),
    "template_driver": _TEMPLATE,
}
_NO_DRIVER: Final = refused("secret drivers are Docker plugins", "use file or environment")
SECRET: Final = _table("secret", _FILE | {"driver": _NO_DRIVER, "driver_opts": _NO_DRIVER}, "file", "environment")
CONFIG: Final = _table("config", _FILE, "file", "environment", "content")
PROJECT: Final = _table(
    "top level",
    {
        "version": satisfied("it is obsolete"),
        "name": honoured("the directory's name when left out"),
        "include": honoured(of=INCLUDE),
        "services": honoured(of=SERVICE),
        "networks": honoured(of=NETWORK),
        "volumes": honoured(of=VOLUME),
        "secrets": honoured(of=SECRET),
        "configs": honoured(of=CONFIG),
        "models": _NO_MODELS,
        "x-cloudless": honoured(of=OWN_PROJECT),
    },
)

ROOTS: Final = (PROJECT,)

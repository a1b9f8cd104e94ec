"""Declares the fields of a container: its program, environment, ports, resources, probes and hooks."""

from __future__ import annotations

from typing import Final

from cloudless.core import spec
from cloudless.core.declarations.support import (
    ALL_RUNTIMES,
    HONOURED,
    Ignored,
    Limited,
    Refused,
    RuntimeField,
    Runtimes,
    needs_image,
)
from cloudless.core.fields import Declarations, Declared

_OTHER_SOURCE: Final = Ignored("it belongs to another source of the program")
_NEVER_PROCESS_1: Final = Ignored("the program is never process 1")
_PROBE: Final = Runtimes(
    containerd=HONOURED,
    proot=HONOURED,
    process=HONOURED,
    wasm=Refused("a module does not support probes", "remove the probe or the module"),
)
_RUNS_COMMANDS: Final = Runtimes(
    containerd=HONOURED,
    proot=HONOURED,
    process=HONOURED,
    wasm=Limited("no command runs in a module, and no request reaches it"),
)
_UNENFORCED_LIMITS: Final = (
    ("storage", lambda limits: limits.storage_bytes > 0),
    ("egress", lambda limits: limits.egress_bps > 0),
)

FIELDS: Final[Declarations] = {
    spec.Container: {
        "name": RuntimeField("Name within the replica.", runtimes=ALL_RUNTIMES),
        "image": RuntimeField(
            "Image to run, as registry/name:tag or registry/name@sha256:digest; or give a process.",
            runtimes=needs_image(_OTHER_SOURCE, proot=HONOURED),
        ),
        "process": RuntimeField(
            "Program and arguments to run on the device itself, without a container; or give an image.",
            runtimes=Runtimes(containerd=_OTHER_SOURCE, proot=_OTHER_SOURCE, process=HONOURED, wasm=_OTHER_SOURCE),
        ),
        "command": RuntimeField(
            "Replaces the image's entrypoint.",
            if_empty="the image's own applies",
            runtimes=needs_image(_OTHER_SOURCE, proot=HONOURED),
        ),
        "init": RuntimeField(
            "Whether an init runs as process 1, to forward signals and reap orphaned processes.",
            runtimes=needs_image(_NEVER_PROCESS_1, proot=_NEVER_PROCESS_1),
        ),
        "args": RuntimeField(
            "Replaces the image's arguments.",
            if_empty="the image's own apply, unless command is set",
            runtimes=Runtimes(containerd=HONOURED, proot=HONOURED, process=_OTHER_SOURCE, wasm=HONOURED),
        ),
        "working_dir": RuntimeField(
            "Working directory; the image's by default.",
            if_empty="the image's own applies",
            runtimes=Runtimes(
                containerd=HONOURED,
                proot=HONOURED,
                process=HONOURED,
                wasm=Ignored("a module sees only /data and its secrets"),
            ),
        ),
        "env": RuntimeField("Environment variables.", runtimes=ALL_RUNTIMES),
        "ports": RuntimeField(
            "Ports that the container listens on.",
            runtimes=Runtimes(
                containerd=HONOURED,
                proot=HONOURED,
                process=HONOURED,
                wasm=Refused("a module has no network", "remove the ports or the module"),
            ),
        ),
        "resources": RuntimeField("Resource requests and limits.", runtimes=ALL_RUNTIMES),
        "startup_probe": RuntimeField(
            "Until it succeeds, the other probes wait; when it fails, the container restarts.", runtimes=_PROBE
        ),
        "liveness_probe": RuntimeField("When it fails, the container restarts.", runtimes=_PROBE),
        "readiness_probe": RuntimeField("While it fails, the replica is not ready.", runtimes=_PROBE),
        "security_context": RuntimeField(
            "Security settings of this container, which override the workload's.", runtimes=ALL_RUNTIMES
        ),
        "image_pull_policy": RuntimeField(
            "When to pull the image: Always, IfNotPresent or Never. The default is Always for :latest and for a name "
            "without a tag or digest, otherwise IfNotPresent. A cached image is used if the registry is unreachable. "
            "A tag is resolved once for each generation.",
            runtimes=Runtimes(
                containerd=HONOURED,
                proot=HONOURED,
                process=Limited("it is refused unless the container also has an image or a module"),
                wasm=HONOURED,
            ),
        ),
        "module": RuntimeField(
            "WebAssembly module, by the name that it was imported under. A container may name an image, a module and "
            "a process; it uses the first of them that its device supports.",
            runtimes=Runtimes(containerd=_OTHER_SOURCE, proot=_OTHER_SOURCE, process=_OTHER_SOURCE, wasm=HONOURED),
        ),
        "volume_mounts": RuntimeField(
            "Volumes to mount in the container.",
            runtimes=needs_image(Limited("only some kinds of volumes can be mounted"), proot=HONOURED),
        ),
        "env_from": RuntimeField(
            "Config maps and secrets whose keys become variables; later ones and env override earlier ones.",
            runtimes=ALL_RUNTIMES,
        ),
        "substitution": RuntimeField(
            "How $(NAME) is replaced. Kubernetes: in command, args and env, from earlier variables, and $$ is a "
            "literal $. None: not at all. When left out: in env, from the fabric's variables and from secrets.",
            runtimes=ALL_RUNTIMES,
        ),
        "health_check": RuntimeField(
            "A Docker health check, instead of a readiness probe; {} uses the image's HEALTHCHECK.",
            runtimes=_RUNS_COMMANDS,
        ),
        "post_start": RuntimeField(
            "Actions to run in order after each start; the container is restarted if one fails.",
            runtimes=_RUNS_COMMANDS,
        ),
        "pre_stop": RuntimeField(
            "Actions to run in order before the container is stopped, instead of termination.preStop.",
            runtimes=_RUNS_COMMANDS,
        ),
        "stop_signal": RuntimeField(
            "Signal that stops the container, such as SIGINT; the image's STOPSIGNAL by default.",
            if_empty="the image's own applies",
            runtimes=needs_image(Refused(), proot=HONOURED),
        ),
        "stdin": RuntimeField(
            "Whether standard input stays open, so that a shell keeps running.",
            runtimes=needs_image(Refused(), proot=Refused("stdin or tty")),
        ),
        "tty": RuntimeField(
            "Whether the container has a terminal, whose output goes to the log.",
            runtimes=needs_image(Refused(), proot=Refused("stdin or tty")),
        ),
        "ulimits": RuntimeField(
            "Resource limits of its processes. It does not start on a node that cannot grant them.",
            runtimes=needs_image(Refused(), proot=HONOURED),
        ),
        "devices": RuntimeField(
            "Devices of the node to pass to the container.",
            runtimes=needs_image(Refused(remedy="leave them out, or use only an image"), proot=Refused("devices")),
        ),
        "sidecar": RuntimeField(
            "For an init container: whether it keeps running beside the containers, instead of running to completion.",
            runtimes=ALL_RUNTIMES,
        ),
    },
    spec.EnvVar: {
        "name": "Name of the variable.",
        "value": "Its value.",
        "value_from": "Source of the value, instead of a literal value.",
    },
    spec.ValueSource: {
        "secret_key_ref": "A key of a secret; the node keeps the value only in memory.",
        "config_map_key_ref": "A key of a config map, read when the container starts.",
        "field_ref": "A fact about the replica, such as its name or address.",
        "resource_field_ref": "A request or limit of a container.",
    },
    spec.SecretKeyReference: {
        "name": "Name of a secret of the workload's namespace.",
        "key": "Key within the secret.",
        "optional": "Whether to leave the variable unset if the secret or the key is missing, instead of waiting.",
    },
    spec.ContainerPort: {
        "name": RuntimeField("Name that probes may use: at most 15 of a-z, 0-9 and -.", runtimes=ALL_RUNTIMES),
        "container_port": RuntimeField("Number, 1 to 65535.", runtimes=ALL_RUNTIMES),
        "protocol": RuntimeField("TCP or UDP.", runtimes=ALL_RUNTIMES),
        "host_port": RuntimeField(
            "Port of the node that forwards to this port; 0 for none.",
            runtimes=Runtimes(
                containerd=HONOURED,
                proot=Refused("hostPort"),
                process=Limited("it must equal containerPort"),
                wasm=Ignored("ports are refused as a whole"),
            ),
        ),
    },
    spec.Resources: {
        "requests": RuntimeField(
            "Resources reserved on the node; a request defaults to the limit if only that is set.",
            runtimes=ALL_RUNTIMES,
        ),
        "limits": RuntimeField(
            "Maximum resources that the container may use.",
            runtimes=needs_image(
                [
                    Refused(
                        f"{key} cannot be limited for {{runtime}}",
                        f"remove it; use requests.{key} to reserve an amount",
                        is_set,
                        f".{key}",
                    )
                    for key, is_set in _UNENFORCED_LIMITS
                ],
                proot=[Refused(f"limits.{key}", when=is_set) for key, is_set in _UNENFORCED_LIMITS],
            ),
        ),
        "unlimited": RuntimeField(
            "Whether to apply no default memory and process limit. The container is then bounded by what the node's "
            "owner lends, and is evicted first.",
            runtimes=ALL_RUNTIMES,
        ),
    },
    spec.ResourceAmounts: {
        "cpu_millis": "CPU time.",
        "memory_bytes": "Memory; above its limit a container is killed. The limit is twice the request by default.",
        "storage_bytes": "Disk space; the limit applies to the container's writable layer.",
        "egress_bps": "Outgoing traffic; containers of a replica share the sum of their limits.",
        "pids": "Processes and threads. To start `exec`, an exec probe or a hook, a container needs room for 8 more.",
    },
    spec.Probe: {
        "http": "Sends an HTTP GET request; status 200 to 399 is a success.",
        "tcp": "Opens a TCP connection.",
        "exec": "Runs a command in the container; exit code 0 is a success.",
        "grpc": "Calls the gRPC health service.",
        "initial_delay_ms": "Time from the start to the first probe.",
        "period_ms": "Time between probes.",
        "timeout_ms": "Time after which a probe attempt fails.",
        "success_threshold": "Consecutive successes after which the probe passes.",
        "failure_threshold": "Consecutive failures after which the probe fails.",
    },
    spec.HttpProbe: {
        "path": "Request path, starting with /.",
        "port": "Number or name of the port.",
        "scheme": "HTTP or HTTPS.",
        "headers": "Headers to send.",
    },
    spec.TcpProbe: {"port": "Number or name of the port."},
    spec.ExecProbe: {"command": "Program and arguments."},
    spec.GrpcProbe: {"port": "Number or name of the port.", "service": "Service to check; empty for the whole server."},
    spec.ConfigMapKeyReference: {
        "name": "Name of a config map of the workload's namespace.",
        "key": "Key within the config map.",
        "optional": "Whether to leave the variable unset if the config map or the key is missing, instead of waiting.",
    },
    spec.FieldReference: {
        "field_path": (
            "metadata.name, metadata.namespace, metadata.uid, metadata.labels['KEY'], metadata.annotations['KEY'], "
            "spec.nodeName, status.podIP, status.podIPs, status.hostIP or status.hostIPs."
        )
    },
    spec.ResourceFieldReference: {
        "container_name": Declared(
            "Name of the container; the one that has the variable when left out.",
            if_empty="the container with the variable is meant",
        ),
        "resource": "requests.cpu, requests.memory, requests.storage, limits.cpu, limits.memory or limits.storage.",
        "divisor": Declared(
            "Unit of the value, which is rounded up: 1m or 1Mi, for example; 1 when left out.",
            if_empty="the divisor is 1",
        ),
    },
    spec.EnvReference: {
        "name": "Name of the config map or secret.",
        "optional": "Whether to start without it if it is missing, instead of waiting.",
    },
    spec.EnvSource: {
        "prefix": "Text to put before each key.",
        "config_map_ref": "The config map whose keys become variables.",
        "secret_ref": "The secret whose keys become variables.",
    },
    spec.HealthCheck: {
        "command": Declared(
            "Program and arguments; the image's HEALTHCHECK when left out. Without either, the container is ready "
            "once it runs.",
            if_empty="the image's own applies, or else the default",
        ),
        "interval_ms": Declared(
            "Time between checks; 30s by default.", if_empty="the image's own applies, or else the default"
        ),
        "timeout_ms": Declared(
            "Time after which a check fails; 30s by default.", if_empty="the image's own applies, or else the default"
        ),
        "start_period_ms": Declared(
            "Time after the start in which failures do not count. A success ends it.",
            if_empty="the image's own applies, or else the default",
        ),
        "start_interval_ms": Declared(
            "Time between checks in the start period; 5s by default.",
            if_empty="the image's own applies, or else the default",
        ),
        "retries": Declared(
            "Consecutive failures after which the container is not ready; 3 by default.",
            if_empty="the image's own applies, or else the default",
        ),
    },
    spec.Hook: {
        "exec": "Runs a command in the container.",
        "http": "Sends an HTTP GET request.",
        "sleep_ms": "Waits for this time.",
    },
    spec.Ulimit: {
        "name": "Name of the limit, such as nofile, nproc or memlock.",
        "soft": "Soft limit; -1 for none.",
        "hard": "Hard limit; -1 for none.",
    },
    spec.Device: {
        "host_path": "Device file on the node, such as /dev/ttyUSB0.",
        "container_path": Declared("Its path in the container; hostPath when left out.", if_empty="hostPath applies"),
        "permissions": Declared("Any of r, w and m; rwm when left out.", if_empty="the permissions are rwm"),
        "cdi": "Container Device Interface kind, such as nvidia.com/gpu, or a name, such as nvidia.com/gpu=all.",
        "count": Declared(
            "Number of devices of the kind; 1 when left out.", if_empty="one device is reserved, if cdi is a kind"
        ),
        "min_memory_bytes": Declared(
            "Least memory of each device of the kind.", if_empty="any device of the kind is accepted"
        ),
        "shared": "Lets other replicas that also share use the same devices of the kind.",
    },
}

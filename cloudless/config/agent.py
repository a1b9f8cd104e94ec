"""Defines the settings of the agent: `AgentConfig` and its sections."""

import dataclasses
from pathlib import Path

from cloudless.config import kinds
from cloudless.config.discovery import DiscoveryConfig
from cloudless.config.fields import setting
from cloudless.config.log_shipping import LogShippingConfig
from cloudless.config.observe import LogConfig, MetricsConfig, TracingConfig


@dataclasses.dataclass(frozen=True)
class OwnerTermsConfig:
    """What the owner of a device lets the fabric do with it. Can be changed while the agent runs (`owner.file`)."""

    share: float = setting(1.0, "Fraction of the device's CPU and memory that the fabric may use, 0 to 1.", kinds.SHARE)
    cpu_millis: int = setting(0, "CPUs offered to the fabric; 0: the configured share of the device's CPUs.")
    memory_bytes: int = setting(
        0,
        "Memory offered to the fabric; 0: the configured share of the device's memory. With a share of 1, a phone or "
        "laptop that joined with release 0.3 or later and is not dedicated offers only a quarter or half.",
        kinds.SIZE_OR_NONE,
    )
    hours: tuple[str, ...] = setting(
        (),
        "Hours in which the fabric may use the device, in local time: 22:00-06:00, Mon-Fri 18:00-23:00; empty: always.",
        kinds.HOURS,
    )
    time_zone: str = setting("", "Time zone of owner.hours, for example Europe/Berlin; empty: the device's time zone.")
    idle_ms: int = setting(
        0,
        "Take work only once nobody has used the device for this long, and freeze batch work when somebody does; 0: "
        "also while it is in use.",
        kinds.DURATION_OR_NONE,
    )
    battery_floor_percent: int = setting(
        0,
        "Minimum battery level for running workloads on battery power; 0: no minimum, or 20 on a lent phone or "
        "laptop. One that joined with release 0.3 has that default only while power is auto.",
        kinds.PERCENT,
    )
    battery_resume_percent: int = setting(
        0,
        "Battery level at which the node accepts work again (on mains power it always does); 0: 10 above the minimum.",
        kinds.PERCENT,
    )
    power: str = setting(
        "auto",
        "With mains, the node takes no new work on battery power, and freezes batch work. auto: mains on a phone or "
        "laptop that joined with release 0.3 or later and is not dedicated, otherwise any.",
        kinds.one_of("auto", "mains", "any"),
    )
    when_hot: str = setting(
        "auto",
        "With pause, the node takes no new work while the device is hot, and freezes batch work. auto: pause on a "
        "phone or laptop that joined with release 0.3 or later and is not dedicated, otherwise continue.",
        kinds.one_of("auto", "pause", "continue"),
    )
    when_busy: str = setting(
        "auto",
        "With pause, a guest on a Mac or a Windows PC takes no new work while the host's own programs are busy, and "
        "freezes batch work. auto: pause unless the device is dedicated.",
        kinds.one_of("auto", "pause", "continue"),
    )
    when_idle: str = setting(
        "auto",
        "With stay-awake, a device on mains power does not fall asleep from idleness while batch work runs. auto: "
        "stay-awake on a laptop or desktop that joined with release 0.4 or later, otherwise sleep.",
        kinds.one_of("auto", "stay-awake", "sleep"),
    )
    allow_metered: bool = setting(False, "Accept new work while the uplink is metered.")
    namespaces: tuple[str, ...] = setting((), "Namespaces whose workloads may run here; empty: all.", kinds.NAMESPACES)
    allow_privileged: bool = setting(
        False,
        "Allow workloads with host access: privileged mode, the host's network, PID or IPC namespace, or capabilities "
        "such as SYS_ADMIN.",
    )
    allow_unsandboxed: bool = setting(
        False,
        "Without root, run images under proot, and processes where there is no Landlock. Neither has a sandbox: such a "
        "replica may be able to read and change every file of the agent's user, including the node's key. Processes "
        "need no consent on a dedicated device, or on a node that ran them before release 0.4.",
    )
    allow_volumes: bool = setting(True, "Accept new persistent volumes; existing ones are kept either way.")
    disk_bytes: int = setting(
        0,
        "Disk space lent for persistent volumes; 0: half of the configured share of the space that was free in "
        "data_dir at the first start.",
        kinds.SIZE_OR_NONE,
    )
    allow_objects: bool = setting(True, "Hold chunks of the object store; if false, repair moves them to other nodes.")
    object_disk_bytes: int = setting(
        0,
        "Disk space lent for the object store; 0: a quarter of the configured share of the space that was free in "
        "data_dir at the first start, and none on phones or if namespaces is set.",
        kinds.SIZE_OR_NONE,
    )
    recovery_disk_bytes: int = setting(
        4 * 2**30,
        "Most disk space for an encrypted copy of the coordinators' state; 0: none. A device that lends nothing to the "
        "object store holds none either.",
        kinds.SIZE_OR_NONE,
    )
    cache_disk_bytes: int = setting(
        20 * 2**30,
        "Most disk space for files that later batches may need again; 0: none. They take at most an eighth of the "
        "configured share of the disk.",
        kinds.SIZE_OR_NONE,
    )
    host_paths: tuple[str, ...] = setting(
        (), "Paths that workloads may mount, with everything below them: /srv/media, or /srv/media:ro for reading only."
    )
    devices: tuple[str, ...] = setting(
        (), "Device files and CDI devices that workloads may use: /dev/ttyUSB*, /dev/dri, nvidia.com/gpu=*."
    )
    dedicated: bool = setting(
        False,
        "The device is the fabric's own, not lent: host access that an admin grants to an app needs no consent here. "
        "The fabric's admins can then become root on it.",
    )
    keep_secrets: str = setting(
        "auto",
        "With sealed, a dedicated device keeps the secrets and certificates of its apps on its disk, sealed with "
        "systemd-creds, and starts them after a reboot without a coordinator. auto: sealed on a systemd host that "
        "joined with release 0.3 or later, otherwise never.",
        kinds.one_of("auto", "sealed", "never"),
    )
    allow_upgrades: bool = setting(
        True,
        "Install the releases that the fabric sends, if they are signed by the key that was pinned at installation.",
    )


@dataclasses.dataclass(frozen=True)
class OwnerConfig(OwnerTermsConfig):
    file: Path = setting(
        Path(),
        "File written by `cloudless-agent owner`. It overrides the other owner settings and is reloaded when it "
        "changes; empty: DATA_DIR/owner.yaml.",
        kinds.FILE,
    )


@dataclasses.dataclass(frozen=True)
class PressureConfig:
    memory_bytes: int = setting(
        0,
        "Evict the lowest-priority replica when available memory falls below this; 0: 5 percent of the total, at most "
        "100Mi.",
        kinds.SIZE_OR_NONE,
    )
    memory_stall_percent: int = setting(
        30,
        "Also evict when all tasks stall on memory for this percentage of the time (PSI, 10 s average) and available "
        "memory is below three times its threshold; 100: never.",
        kinds.PERCENT,
    )
    disk_bytes: int = setting(
        0,
        "Report disk pressure, and evict replicas that fill the disk, when free space falls below this; 0: 5 percent "
        "of the total, at most 1Gi.",
        kinds.SIZE_OR_NONE,
    )
    inodes_percent: int = setting(3, "Likewise when free inodes fall below this.", kinds.PERCENT)
    battery_percent: int = setting(
        10, "Accept no new work when the battery is within this margin of the owner's minimum level.", kinds.PERCENT
    )
    folders: tuple[str, ...] = setting(
        ("/var/lib/containerd",),
        "Directories whose file systems are monitored for disk pressure, in addition to data_dir; missing ones are "
        "ignored.",
    )


@dataclasses.dataclass(frozen=True)
class RuntimeConfig:
    names: tuple[str, ...] = setting(
        ("containerd", "process", "wasm"), "Runtimes to use, if the device has them.", kinds.RUNTIMES
    )
    containerd_address: str = setting("/run/containerd/containerd.sock", "containerd's socket.", kinds.FILE)
    rootless: str = setting(
        "auto",
        "Whether an agent without root runs containers in a containerd of its own, inside RootlessKit; auto: on a new "
        "node whose device allows it, and a node keeps the way in which it has run.",
        kinds.one_of("auto", "always", "never"),
    )
    containerd_snapshotter: str = setting(
        "overlayfs", "containerd snapshotter: overlayfs, or native if overlayfs does not work."
    )
    containerd_namespace: str = setting(
        "cloudless", "containerd namespace that this agent owns.", kinds.CONTAINERD_NAMESPACE
    )
    cgroup_prefix: str = setting("cloudless", "Parent cgroup of this agent's containers.", kinds.CGROUP)
    bridge: str = setting("cloudless0", "Bridge of this node's replicas (at most 15 characters).", kinds.LINK_NAME)
    subnet: str = setting(
        "", "IPv4 subnet of this node's replicas; empty: allocated by the coordinators.", kinds.OPTIONAL_SUBNET
    )
    process_address: str = setting(
        "127.0.0.1",
        "Address that processes and host-network containers listen on (CLOUDLESS_ADDRESS) and that is reported for "
        "them.",
        kinds.IP_ADDRESS,
    )
    log_max_bytes: int = setting(16 * 2**20, "A container's log is rotated at this size.")
    log_kept_bytes: int = setting(
        64 * 2**20, "Maximum total size of the logs of removed replicas; the oldest are deleted first; 0: keep none."
    )
    log_kept_hours: int = setting(24, "Retention time for the logs of removed replicas; 0: keep none.")
    cdi_dirs: tuple[str, ...] = setting(
        ("/etc/cdi", "/var/run/cdi"), "Directories of Container Device Interface files; a later one takes precedence."
    )
    seccomp_dir: Path = setting(
        Path("/etc/cloudless/seccomp"),
        "Directory of the owner's seccomp profiles (JSON), which workloads select with the type Localhost.",
        kinds.FOLDER,
    )


@dataclasses.dataclass(frozen=True)
class MeshConfig:
    """How replicas here reach those on other nodes."""

    listen: str = setting(
        "[::]:8445",
        "Listen address of the overlay network (UDP) and for a recovery (TCP); another port is used if this one is "
        "taken; empty: both off.",
        kinds.OPTIONAL_LISTENER,
    )
    mtu: int = setting(
        1280,
        "MTU of the overlay network in bytes; must be at least 70 below the path MTU between nodes. IPv6 needs 1280.",
        kinds.between(576, 9000),
    )
    open_port: bool = setting(
        True, "Ask the local router to forward the overlay's port to this device (NAT-PMP, UPnP)."
    )
    relay_bytes: int = setting(
        0,
        "Maximum bytes per second that this node relays between nodes without a direct path; 0: no relaying. Set it "
        "on a node that all others can reach over UDP.",
        kinds.SIZE_OR_NONE,
    )
    fast_path: bool = setting(
        True, "Forward packets with the C fast path if it is built; otherwise Python forwards them."
    )
    stun: tuple[str, ...] = setting(
        (),
        "Additional STUN servers (host:port) for discovering this node's public address; the coordinators are always "
        "used.",
        kinds.DIALLED,
    )


@dataclasses.dataclass(frozen=True)
class StorageConfig:
    """The storage process. Its listeners open only while the fabric has buckets. If a port is taken, another is
    used."""

    listen: str = setting(
        "[::]:8446",
        "TCP listen address at which other nodes store and read chunks; empty: this node holds none.",
        kinds.OPTIONAL_LISTENER,
    )
    advertise: tuple[str, ...] = setting(
        (),
        "HOST or HOST:PORT at which other nodes reach storage.listen; empty: the device's addresses.",
        kinds.ADVERTISED,
    )
    s3_listen: str = setting(
        "[::]:8447",
        "HTTPS listen address of the S3 API, on a node with the label storage.cloudless.io/gateway=true; empty: off.",
        kinds.OPTIONAL_LISTENER,
    )
    s3_advertise: tuple[str, ...] = setting(
        (),
        "HOST or HOST:PORT at which S3 clients reach storage.s3_listen, and for which its certificate is valid; empty: "
        "the device's addresses.",
        kinds.ADVERTISED,
    )
    s3_certificate_file: Path = setting(
        Path(),
        "Certificate chain (PEM) of storage.s3_listen, reloaded when it changes; empty: one from the fabric's CA.",
        kinds.FILE,
    )
    s3_key_file: Path = setting(Path(), "Private key (PEM) of that certificate; empty: in the same file.", kinds.FILE)
    s3_plain_listen: str = setting(
        "",
        "Unencrypted HTTP listen address of the S3 API on a gateway node, for a reverse proxy; empty: off.",
        kinds.OPTIONAL_LISTENER,
    )
    s3_local_port: int = setting(
        8448, "HTTP port of the S3 API on loopback and for this node's replicas; 0: any.", kinds.between(0, 65535)
    )
    memory_limit_bytes: int = setting(
        2**30, "The agent restarts the storage process when it uses more memory than this.", kinds.SIZE
    )
    idle_timeout_ms: int = setting(
        300_000,
        "The storage process stops after this long without work, and the next request waits for its start; 0: never.",
        kinds.DURATION_OR_NONE,
    )


@dataclasses.dataclass(frozen=True)
class IngressConfig:
    """The HTTP proxy. It runs only on a node with the label ingress.cloudless.io/enabled=true."""

    listen: str = setting(
        "[::]:80", "Listen address of plain HTTP; port 0 picks a free one; empty: off.", kinds.OPTIONAL_LISTENER
    )
    https_listen: str = setting(
        "[::]:443", "Listen address of HTTPS; port 0 picks a free one; empty: off.", kinds.OPTIONAL_LISTENER
    )
    advertise: tuple[str, ...] = setting(
        (),
        "HOST or HOST:PORT at which clients reach ingress.listen; empty: its address, or the one that the coordinators "
        "see.",
        kinds.ADVERTISED,
    )
    https_advertise: tuple[str, ...] = setting(
        (),
        "HOST or HOST:PORT at which clients reach ingress.https_listen; redirects use its port; empty: the hosts of "
        "ingress.advertise.",
        kinds.ADVERTISED,
    )
    trusted_proxies: tuple[str, ...] = setting(
        (), "Addresses or networks of proxies and tunnels whose X-Forwarded-* headers are believed.", kinds.NETWORKS
    )
    proxy_protocol_from: tuple[str, ...] = setting(
        (),
        "Addresses or networks of load balancers that start each connection with the PROXY protocol.",
        kinds.NETWORKS,
    )
    header_size_bytes: int = setting(
        64 * 2**10,
        "Largest size of a request's or response's headers; it sets the size of each buffer.",
        kinds.HEADER_SIZE,
    )
    program: str = setting("haproxy", "Name or path of HAProxy, version 2.4 or later.")
    access_log_bytes: int = setting(
        16 * 2**20, "The access log is rotated at this size, and one rotated file is kept.", kinds.SIZE
    )


@dataclasses.dataclass(frozen=True)
class AccessConfig:
    """The WireGuard gateway. It runs only on a node with the label access.cloudless.io/gateway=true."""

    port: int = setting(51820, "UDP port on which private devices connect.", kinds.between(1, 65535))
    advertise: str = setting(
        "",
        "HOST or HOST:PORT at which devices reach access.port; empty: the router's mapping, or the node's address.",
        kinds.OPTIONAL_ADVERTISED,
    )


@dataclasses.dataclass(frozen=True)
class RegistriesConfig:
    """Where images are pulled from."""

    mirrors: dict[str, str] = setting(
        {},
        "Mirrors to try, in order, before a registry: {docker.io: mirror.lan:5000 other.lan}; * matches every "
        "registry.",
        kinds.MIRRORS,
    )
    insecure: tuple[str, ...] = setting(
        (),
        "Insecure registries and mirrors: host:port uses TLS without verification, and http://host:port uses plain "
        "HTTP.",
        kinds.INSECURE_HOSTS,
    )
    ca_file: Path = setting(
        Path(), "CA certificates (PEM) to trust for registries, in addition to the device's own.", kinds.FILE
    )
    credentials_file: Path = setting(
        Path(),
        "Credentials file in the format of `docker login`, mode 0600; empty: anonymous.",
        kinds.FILE,
    )
    pulls_at_once: int = setting(3, "Maximum concurrent image pulls.", kinds.at_least(1))
    layers_at_once: int = setting(4, "Maximum concurrent layer downloads, across all images.", kinds.at_least(1))
    neighbours: bool = setting(
        True,
        "Pull images from other nodes when no registry provides them, and serve images and the shared files of "
        "batches to them while on mains power and an unmetered link.",
    )
    neighbours_at_once: int = setting(
        2, "Maximum number of nodes that this node serves images to concurrently.", kinds.at_least(1)
    )
    keep_unused_ms: int = setting(
        10 * 60_000, "Minimum time that an unused image is kept, even when the disk is nearly full."
    )


@dataclasses.dataclass(frozen=True)
class AgentMetricsConfig(MetricsConfig):
    # Differs from the coordinator's port, because both may run on one machine.
    listen: str = setting(
        "127.0.0.1:9092",
        "Listen address of /metrics and /healthz (plain HTTP, loopback by default); empty: off.",
        kinds.OPTIONAL_LISTENER,
    )


@dataclasses.dataclass(frozen=True)
class AgentConfig:
    """Settings of `cloudless-agent`."""

    data_dir: Path = setting(
        Path("/var/lib/cloudless/agent"), "Directory for keys, journal and logs; mode 0700.", kinds.FOLDER
    )
    node_name: str = setting("", "Name of this node; empty: the host name.", kinds.OPTIONAL_NODE_NAME)
    coordinators: tuple[str, ...] = setting(
        (), "Coordinator addresses; empty: those received at enrolment.", kinds.DIALLED
    )
    join_token_file: Path = setting(Path(), "File that holds a join token; used while the node is not enrolled.")
    device_class: str = setting(
        "", "phone, laptop, desktop, server, gateway or vps; empty: detected.", kinds.DEVICE_CLASS
    )
    labels: dict[str, str] = setting(
        {}, "Labels that this device reports, as a=b,c=d; labels set by an administrator take precedence.", kinds.LABELS
    )
    power_supply_dir: Path = setting(
        Path("/sys/class/power_supply"),
        "Directory in which Linux lists batteries and mains adapters; change it when the agent runs in a container.",
        kinds.FOLDER,
    )
    host_report_file: Path = setting(
        Path(),
        "File in which a Mac or a Windows PC reports its power, load and idle time to this guest. The node takes no "
        "work while the reports stop; empty: none are expected.",
        kinds.FILE,
    )
    stand_in_ms: int = setting(
        10 * 60_000,
        "Maximum time that a stand-in process serves DNS and the overlay after the agent is stopped; 0: none starts.",
        kinds.DURATION_OR_NONE,
    )
    owner: OwnerConfig = OwnerConfig()
    pressure: PressureConfig = PressureConfig()
    runtime: RuntimeConfig = RuntimeConfig()
    mesh: MeshConfig = MeshConfig()
    discovery: DiscoveryConfig = DiscoveryConfig()
    storage: StorageConfig = StorageConfig()
    registries: RegistriesConfig = RegistriesConfig()
    log: LogConfig = LogConfig()
    log_shipping: LogShippingConfig = LogShippingConfig()
    metrics: AgentMetricsConfig = AgentMetricsConfig()
    tracing: TracingConfig = TracingConfig()
    ingress: IngressConfig = IngressConfig()
    access: AccessConfig = AccessConfig()

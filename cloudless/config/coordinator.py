"""Defines the settings of the coordinator: `CoordinatorConfig` and its sections."""

import dataclasses
from pathlib import Path

from cloudless.config import kinds
from cloudless.config.acme import AcmeConfig
from cloudless.config.discovery import DiscoveryConfig
from cloudless.config.fields import setting
from cloudless.config.observe import LogConfig, MetricsConfig, TracingConfig
from cloudless.config.oidc import OidcConfig
from cloudless.config.repair import RepairConfig


@dataclasses.dataclass(frozen=True)
class CoordinatorListen:
    api: str = setting("0.0.0.0:8443", "mTLS listener for users, programs and agents.", kinds.LISTENER)
    enroll: str = setting(
        "0.0.0.0:8442", "Enrolment and liveness; the only listener without client certificates.", kinds.LISTENER
    )
    advertise: tuple[str, ...] = setting(
        (),
        "Addresses (host:port) of the mTLS listener advertised to agents and users; empty: this host's addresses.",
        kinds.ADVERTISED,
    )
    advertise_enroll: tuple[str, ...] = setting(
        (),
        "Addresses of the enrolment listener advertised in join tokens; empty: this host's addresses.",
        kinds.ADVERTISED,
    )
    http: str = setting(
        "",
        "mTLS listener that serves the API as JSON over HTTP, for example 0.0.0.0:8441; empty: off.",
        kinds.OPTIONAL_LISTENER,
    )
    member: str = setting("0.0.0.0:8444", "mTLS listener for Raft traffic between coordinators.", kinds.LISTENER)
    advertise_member: str = setting(
        "", "Address (host:port) of the Raft listener advertised to the other coordinators; empty: this host's address."
    )
    names: tuple[str, ...] = setting(
        (), "Additional DNS names and IP addresses for the coordinator's certificate.", kinds.CERTIFICATE_NAMES
    )


@dataclasses.dataclass(frozen=True)
class JoiningConfig:
    """Written by `cloudlessctl machine move`, and used only until this coordinator has joined."""

    replaces: str = setting("", "The fabric's only coordinator, which hands everything over to this one and stops.")
    enroll: tuple[str, ...] = setting(
        (), "Addresses of the fabric's enrolment listener to try first, such as a tunnel.", kinds.DIALLED
    )
    api: tuple[str, ...] = setting((), "Addresses of its mTLS listener to try first.", kinds.DIALLED)


@dataclasses.dataclass(frozen=True)
class IdentityConfig:
    trust_domain: str = setting(
        "",
        "SPIFFE trust domain, fixed at first start; empty: taken from the join token, the backup or data_dir, or "
        "cloudless.local for a new fabric.",
        kinds.OPTIONAL_TRUST_DOMAIN,
    )
    node_certificate_ttl_ms: int = setting(
        24 * 3_600_000, "Lifetime of a node's certificate; it is renewed after two thirds of it."
    )
    node_readmission_window_ms: int = setting(
        400 * 24 * 3_600_000,
        "How long after its certificate has expired a node returns with its key, without approval; 0: never.",
        kinds.DURATION_OR_NONE,
    )
    user_certificate_ttl_ms: int = setting(30 * 24 * 3_600_000, "Lifetime of a user's certificate.")
    user_readmission_window_ms: int = setting(
        400 * 24 * 3_600_000,
        "How long after its certificate has expired a user's context is renewed with its key; 0: never.",
        kinds.DURATION_OR_NONE,
    )
    token_ttl_ms: int = setting(24 * 3_600_000, "Default lifetime of a join token.")
    service_account_token_ttl_ms: int = setting(
        3_600_000, "Lifetime of a replica's service account token; the agent renews it after half of that."
    )
    private_domains: tuple[str, ...] = setting(
        (), "Public domains in which the fabric's CA may also certify the hosts of ingresses.", kinds.DOMAINS
    )


@dataclasses.dataclass(frozen=True)
class RaftConfig:
    heartbeat_ms: int = setting(50, "Interval between the leader's heartbeats to the other coordinators.")
    election_ms: int = setting(
        250, "Election timeout, randomized between this value and twice this value; it grows on slow links and disks."
    )


@dataclasses.dataclass(frozen=True)
class EtcdConfig:
    endpoints: tuple[str, ...] = setting(("127.0.0.1:2379",), "Members of the etcd cluster (host:port).", kinds.DIALLED)
    prefix: str = setting("/cloudless/", "Prefix of all etcd keys of this fabric.")
    ca_file: Path = setting(Path(), "CA certificate of etcd (PEM); empty: no TLS.", kinds.FILE)
    cert_file: Path = setting(Path(), "Client certificate for etcd (PEM).", kinds.FILE)
    key_file: Path = setting(Path(), "Private key of the client certificate (PEM).", kinds.FILE)
    username: str = setting("", "User name for password authentication to etcd; empty: certificate authentication.")
    password_file: Path = setting(Path(), "File that contains the etcd user's password.", kinds.FILE)
    lease_ttl_ms: int = setting(3_000, "TTL of the leader's etcd lease; a failed leader is replaced when it expires.")
    compact: bool = setting(
        True, "Compact etcd's history after a snapshot; set to false if other clients need that history."
    )
    tables_limit_bytes: int = setting(
        256 * 2**20, "Size up to which the on-disk tables are stored with each snapshot; etcd holds up to five copies."
    )


@dataclasses.dataclass(frozen=True)
class StoreConfig:
    engine: str = setting(
        "raft",
        "Replication engine: raft (1, 3 or 5 coordinators), single (this coordinator only) or etcd (an external etcd).",
        kinds.one_of("raft", "single", "etcd"),
    )
    segment_bytes: int = setting(16 * 2**20, "Size at which a write-ahead log segment is closed.")
    snapshot_entries: int = setting(20_000, "Number of log entries between snapshots.", kinds.at_least(1))
    raft: RaftConfig = RaftConfig()
    etcd: EtcdConfig = EtcdConfig()


@dataclasses.dataclass(frozen=True)
class BackupS3Config:
    """An external S3 bucket that also gets each scheduled backup and a recovery copy, encrypted."""

    endpoint: str = setting("", "URL of the S3 endpoint; empty: backups are not uploaded.", kinds.S3_ENDPOINT)
    bucket: str = setting("", "Name of an existing bucket.")
    prefix: str = setting("", "Directory in the bucket, for this fabric only.")
    region: str = setting("us-east-1", "Region of the bucket.")
    credentials_file: Path = setting(
        Path(),
        "File with the lines AWS_ACCESS_KEY_ID=, AWS_SECRET_ACCESS_KEY= and PASSWORD=, which encrypts the backups.",
        kinds.FILE,
    )
    ca_file: Path = setting(Path(), "CA certificate of the endpoint (PEM); empty: the system's CAs.", kinds.FILE)
    keep: int = setting(14, "Number of this coordinator's backups to keep in the bucket.", kinds.at_least(1))


@dataclasses.dataclass(frozen=True)
class BackupRecoveryConfig:
    """Encrypted copies of the state and the log, on nodes and in `backup.s3`. The leader's settings apply."""

    nodes: int = setting(3, "Number of nodes that keep a recovery copy; 0: none.", kinds.between(0, 16))
    interval_ms: int = setting(5000, "Least time between two updates of the recovery copies.")


@dataclasses.dataclass(frozen=True)
class BackupConfig:
    """Scheduled backups, which each coordinator makes of its own copy of the state."""

    interval_ms: int = setting(
        12 * 3_600_000, "Interval between scheduled backups; 0: no scheduled backups.", kinds.DURATION_OR_NONE
    )
    keep: int = setting(5, "Number of scheduled backups to keep; older ones are deleted.", kinds.at_least(1))
    directory: Path = setting(
        Path(),
        "Directory for scheduled backups, which contain the fabric's keys; empty: DATA_DIR/backups.",
        kinds.FOLDER,
    )
    default_protection: bool = setting(
        True, "Give the volumes of a new fabric a standby and snapshots; later, use `cloudlessctl backup defaults`."
    )
    s3: BackupS3Config = BackupS3Config()
    recovery: BackupRecoveryConfig = BackupRecoveryConfig()


@dataclasses.dataclass(frozen=True)
class AuditConfig:
    """The audit log. The leader's settings apply, so use the same on every coordinator."""

    retention_ms: int = setting(90 * 24 * 3_600_000, "How long audit records are kept.")
    max_records: int = setting(
        5_000_000, "Number of audit records to keep at most; the oldest are deleted first.", kinds.at_least(1)
    )
    checkpoint_interval_ms: int = setting(60_000, "Interval at which the audit log is signed and pruned.")


@dataclasses.dataclass(frozen=True)
class MasterKeyConfig:
    """The key that protects secrets."""

    source: str = setting(
        "",
        "External key: file:PATH, env:NAME, passphrase-file:PATH, passphrase-env:NAME or command:PROGRAM; empty: "
        "derived from DATA_DIR/tokens.key. An existing fabric adopts it with `cloudlessctl secret migrate-master-key`.",
        kinds.KEY_SOURCE,
    )
    previous_source: str = setting("", "The former external key, while migrating to another.", kinds.KEY_SOURCE)
    timeout_ms: int = setting(10_000, "Time limit for reading a key source.")
    rotation_interval_ms: int = setting(
        0, "Interval between automatic rotations of the master key; 0: none.", kinds.DURATION_OR_NONE
    )


@dataclasses.dataclass(frozen=True)
class SessionConfig:
    heartbeat_interval_ms: int = setting(
        1000, "Interval between an agent's heartbeats, unless the next two settings make it longer."
    )
    heartbeat_interval_battery_ms: int = setting(
        5000, "Interval for devices on battery or on a metered link, and for phones and laptops that run nothing."
    )
    heartbeat_rate_max: int = setting(
        1000,
        "Heartbeats per second from all nodes, above which the interval grows; less while the coordinator is "
        "overloaded; 0: no limit.",
        kinds.at_least(0),
    )
    heartbeat_misses: int = setting(
        4, "Consecutive missed heartbeats after which a node's last status report is stale.", kinds.at_least(1)
    )
    silence_misses_min: int = setting(
        2, "Missed heartbeats after which a node on a stable link is unreachable.", kinds.at_least(1)
    )
    silence_misses_max: int = setting(
        30, "Missed heartbeats after which a node on any link is unreachable.", kinds.at_least(1)
    )
    node_lease_ms: int = setting(5 * 60_000, "How long a node may be unreachable before it is lost.")
    image_transfers_at_once: int = setting(
        8,
        "Maximum concurrent image blob transfers between nodes through this coordinator; 0: none.",
        kinds.at_least(0),
    )


@dataclasses.dataclass(frozen=True)
class SchedulerConfig:
    weight_locality: float = setting(0.30, "Weight of the locality term of the score.", kinds.WEIGHT)
    weight_reliability: float = setting(0.25, "Weight of the reliability term.", kinds.WEIGHT)
    weight_cost: float = setting(0.15, "Weight of the cost term.", kinds.WEIGHT)
    weight_utilization: float = setting(0.20, "Weight of the utilization term (bin-packing).", kinds.WEIGHT)
    weight_network: float = setting(0.10, "Weight of the network penalty, which is subtracted.", kinds.WEIGHT)
    autoscaler_period_ms: int = setting(15_000, "Interval at which autoscalers measure their workloads and decide.")


@dataclasses.dataclass(frozen=True)
class NetworkConfig:
    """Address plan of the fabric: avoids the ranges of home networks, Docker, podman, k3s and Kubernetes."""

    replicas: str = setting(
        "10.160.0.0/11",
        "IPv4 network from which each node gets a /24 for its replicas; existing nodes keep their subnets.",
        kinds.SUBNET,
    )
    own_subnets: tuple[str, ...] = setting(
        (),
        "Additional IPv4 networks in which nodes may set their own subnets (runtime.subnet); all other nodes route "
        "those subnets to them.",
        kinds.SUBNETS,
    )
    whole_map_nodes_max: int = setting(
        256,
        "Largest fabric in which every node learns of all others. Nodes that join a larger one ask a coordinator for "
        "each new peer.",
        kinds.NUMBER,
    )
    services: str = setting(
        "10.192.0.0/16", "IPv4 network of the services' virtual IPs; a change affects only new services.", kinds.SUBNET
    )
    devices: str = setting(
        "10.193.0.0/20", "IPv4 network of private devices; after a change, revoke and add each device.", kinds.SUBNET
    )
    relay_bytes: int = setting(
        4 * 2**20,
        "Maximum bytes per second that this coordinator relays between nodes without a direct path; 0: no relaying.",
        kinds.SIZE_OR_NONE,
    )


@dataclasses.dataclass(frozen=True)
class CoordinatorMetricsConfig(MetricsConfig):
    listen_tls: str = setting(
        "",
        "Listen address of /metrics with mutual TLS, for users with the viewer role in all namespaces; empty: off.",
        kinds.OPTIONAL_LISTENER,
    )
    history_bytes: int = setting(
        128 * 2**20,
        "Maximum size of the usage history; beyond it, less than 30 days are kept. 0: no history.",
        kinds.SIZE_OR_NONE,
    )


@dataclasses.dataclass(frozen=True)
class NotificationsConfig:
    delay_ms: int = setting(
        2 * 60_000,
        "How long a problem lasts before it is sent, and stays away before its all-clear; a warning lasts 5 times as "
        "long.",
    )
    console_url: str = setting(
        "",
        "Address of the console for links in messages; empty: that of listen.http, or no links if that is off.",
        kinds.OPTIONAL_HTTPS_URL,
    )


@dataclasses.dataclass(frozen=True)
class CoordinatorConfig:
    """Settings of `cloudless-coordinator`."""

    id: str = setting("c1", "Name of this coordinator within the fabric.", kinds.COORDINATOR_ID)
    data_dir: Path = setting(
        Path("/var/lib/cloudless/coordinator"), "Directory for the log, snapshots and keys; mode 0700.", kinds.FOLDER
    )
    admin_context: Path = setting(
        Path(), "Where the first admin context is written at bootstrap; empty: DATA_DIR/admin.yaml."
    )
    join_token_file: Path = setting(
        Path(),
        "File with a token from `cloudlessctl cluster add`, to join that fabric; used only while data_dir is empty.",
        kinds.FILE,
    )
    joining: JoiningConfig = JoiningConfig()
    listen: CoordinatorListen = CoordinatorListen()
    identity: IdentityConfig = IdentityConfig()
    store: StoreConfig = StoreConfig()
    backup: BackupConfig = BackupConfig()
    session: SessionConfig = SessionConfig()
    scheduler: SchedulerConfig = SchedulerConfig()
    network: NetworkConfig = NetworkConfig()
    discovery: DiscoveryConfig = DiscoveryConfig()
    log: LogConfig = LogConfig()
    metrics: CoordinatorMetricsConfig = CoordinatorMetricsConfig()
    tracing: TracingConfig = TracingConfig()
    audit: AuditConfig = AuditConfig()
    master_key: MasterKeyConfig = MasterKeyConfig()
    oidc: OidcConfig = OidcConfig()
    repair: RepairConfig = RepairConfig()
    acme: AcmeConfig = AcmeConfig()
    notifications: NotificationsConfig = NotificationsConfig()

# Settings of `cloudless-agent`. Every line shows the default.

# Directory for keys, journal and logs; mode 0700.
data_dir: /var/lib/cloudless/agent
# Name of this node; empty: the host name.
node_name: ""
# Coordinator addresses; empty: those received at enrolment.
coordinators: []
# File that holds a join token; used while the node is not enrolled.
join_token_file: ""
# phone, laptop, desktop, server, gateway or vps; empty: detected.
device_class: ""
# Labels that this device reports, as a=b,c=d; labels set by an administrator take precedence.
labels: {}
# Directory in which Linux lists batteries and mains adapters; change it when the agent runs in a container.
power_supply_dir: /sys/class/power_supply
# File in which a Mac or a Windows PC reports its power, load and idle time to this guest. The node takes no work while the reports stop; empty: none are expected.
host_report_file: ""
# Maximum time that a stand-in process serves DNS and the overlay after the agent is stopped; 0: none starts.
stand_in: 10m

owner:
  # Fraction of the device's CPU and memory that the fabric may use, 0 to 1.
  share: 1.0
  # CPUs offered to the fabric; 0: the configured share of the device's CPUs.
  cpu: 0
  # Memory offered to the fabric; 0: the configured share of the device's memory. With a share of 1, a phone or laptop that joined with release 0.3 or later and is not dedicated offers only a quarter or half.
  memory: 0
  # Hours in which the fabric may use the device, in local time: 22:00-06:00, Mon-Fri 18:00-23:00; empty: always.
  hours: []
  # Time zone of owner.hours, for example Europe/Berlin; empty: the device's time zone.
  time_zone: ""
  # Take work only once nobody has used the device for this long, and freeze batch work when somebody does; 0: also while it is in use.
  idle: 0s
  # Minimum battery level for running workloads on battery power; 0: no minimum, or 20 on a lent phone or laptop. One that joined with release 0.3 has that default only while power is auto.
  battery_floor_percent: 0
  # Battery level at which the node accepts work again (on mains power it always does); 0: 10 above the minimum.
  battery_resume_percent: 0
  # With mains, the node takes no new work on battery power, and freezes batch work. auto: mains on a phone or laptop that joined with release 0.3 or later and is not dedicated, otherwise any.
  power: auto
  # With pause, the node takes no new work while the device is hot, and freezes batch work. auto: pause on a phone or laptop that joined with release 0.3 or later and is not dedicated, otherwise continue.
  when_hot: auto
  # With pause, a guest on a Mac or a Windows PC takes no new work while the host's own programs are busy, and freezes batch work. auto: pause unless the device is dedicated.
  when_busy: auto
  # With stay-awake, a device on mains power does not fall asleep from idleness while batch work runs. auto: stay-awake on a laptop or desktop that joined with release 0.4 or later, otherwise sleep.
  when_idle: auto
  # Accept new work while the uplink is metered.
  allow_metered: false
  # Namespaces whose workloads may run here; empty: all.
  namespaces: []
  # Allow workloads with host access: privileged mode, the host's network, PID or IPC namespace, or capabilities such as SYS_ADMIN.
  allow_privileged: false
  # Without root, run images under proot, and processes where there is no Landlock. Neither has a sandbox: such a replica may be able to read and change every file of the agent's user, including the node's key. Processes need no consent on a dedicated device, or on a node that ran them before release 0.4.
  allow_unsandboxed: false
  # Accept new persistent volumes; existing ones are kept either way.
  allow_volumes: true
  # Disk space lent for persistent volumes; 0: half of the configured share of the space that was free in data_dir at the first start.
  disk: 0
  # Hold chunks of the object store; if false, repair moves them to other nodes.
  allow_objects: true
  # Disk space lent for the object store; 0: a quarter of the configured share of the space that was free in data_dir at the first start, and none on phones or if namespaces is set.
  object_disk: 0
  # Most disk space for an encrypted copy of the coordinators' state; 0: none. A device that lends nothing to the object store holds none either.
  recovery_disk: 4Gi
  # Most disk space for files that later batches may need again; 0: none. They take at most an eighth of the configured share of the disk.
  cache_disk: 20Gi
  # Paths that workloads may mount, with everything below them: /srv/media, or /srv/media:ro for reading only.
  host_paths: []
  # Device files and CDI devices that workloads may use: /dev/ttyUSB*, /dev/dri, nvidia.com/gpu=*.
  devices: []
  # The device is the fabric's own, not lent: host access that an admin grants to an app needs no consent here. The fabric's admins can then become root on it.
  dedicated: false
  # With sealed, a dedicated device keeps the secrets and certificates of its apps on its disk, sealed with systemd-creds, and starts them after a reboot without a coordinator. auto: sealed on a systemd host that joined with release 0.3 or later, otherwise never.
  keep_secrets: auto
  # Install the releases that the fabric sends, if they are signed by the key that was pinned at installation.
  allow_upgrades: true
  # File written by `cloudless-agent owner`. It overrides the other owner settings and is reloaded when it changes; empty: DATA_DIR/owner.yaml.
  file: ""

pressure:
  # Evict the lowest-priority replica when available memory falls below this; 0: 5 percent of the total, at most 100Mi.
  memory: 0
  # Also evict when all tasks stall on memory for this percentage of the time (PSI, 10 s average) and available memory is below three times its threshold; 100: never.
  memory_stall_percent: 30
  # Report disk pressure, and evict replicas that fill the disk, when free space falls below this; 0: 5 percent of the total, at most 1Gi.
  disk: 0
  # Likewise when free inodes fall below this.
  inodes_percent: 3
  # Accept no new work when the battery is within this margin of the owner's minimum level.
  battery_percent: 10
  # Directories whose file systems are monitored for disk pressure, in addition to data_dir; missing ones are ignored.
  folders: [/var/lib/containerd]

runtime:
  # Runtimes to use, if the device has them.
  names: [containerd,process,wasm]
  # containerd's socket.
  containerd_address: /run/containerd/containerd.sock
  # Whether an agent without root runs containers in a containerd of its own, inside RootlessKit; auto: on a new node whose device allows it, and a node keeps the way in which it has run.
  rootless: auto
  # containerd snapshotter: overlayfs, or native if overlayfs does not work.
  containerd_snapshotter: overlayfs
  # containerd namespace that this agent owns.
  containerd_namespace: cloudless
  # Parent cgroup of this agent's containers.
  cgroup_prefix: cloudless
  # Bridge of this node's replicas (at most 15 characters).
  bridge: cloudless0
  # IPv4 subnet of this node's replicas; empty: allocated by the coordinators.
  subnet: ""
  # Address that processes and host-network containers listen on (CLOUDLESS_ADDRESS) and that is reported for them.
  process_address: 127.0.0.1
  # A container's log is rotated at this size.
  log_max: 16Mi
  # Maximum total size of the logs of removed replicas; the oldest are deleted first; 0: keep none.
  log_kept: 64Mi
  # Retention time for the logs of removed replicas; 0: keep none.
  log_kept_hours: 24
  # Directories of Container Device Interface files; a later one takes precedence.
  cdi_dirs: [/etc/cdi,/var/run/cdi]
  # Directory of the owner's seccomp profiles (JSON), which workloads select with the type Localhost.
  seccomp_dir: /etc/cloudless/seccomp

mesh:
  # Listen address of the overlay network (UDP) and for a recovery (TCP); another port is used if this one is taken; empty: both off.
  listen: "[::]:8445"
  # MTU of the overlay network in bytes; must be at least 70 below the path MTU between nodes. IPv6 needs 1280.
  mtu: 1280
  # Ask the local router to forward the overlay's port to this device (NAT-PMP, UPnP).
  open_port: true
  # Maximum bytes per second that this node relays between nodes without a direct path; 0: no relaying. Set it on a node that all others can reach over UDP.
  relay: 0
  # Forward packets with the C fast path if it is built; otherwise Python forwards them.
  fast_path: true
  # Additional STUN servers (host:port) for discovering this node's public address; the coordinators are always used.
  stun: []

discovery:
  # Methods in use: name (the coordinator's host name), localhost, mdns (on a LAN), peers (other nodes), calls (from the coordinator); empty: none.
  methods: [name,localhost,mdns,peers,calls]

storage:
  # TCP listen address at which other nodes store and read chunks; empty: this node holds none.
  listen: "[::]:8446"
  # HOST or HOST:PORT at which other nodes reach storage.listen; empty: the device's addresses.
  advertise: []
  # HTTPS listen address of the S3 API, on a node with the label storage.cloudless.io/gateway=true; empty: off.
  s3_listen: "[::]:8447"
  # HOST or HOST:PORT at which S3 clients reach storage.s3_listen, and for which its certificate is valid; empty: the device's addresses.
  s3_advertise: []
  # Certificate chain (PEM) of storage.s3_listen, reloaded when it changes; empty: one from the fabric's CA.
  s3_certificate_file: ""
  # Private key (PEM) of that certificate; empty: in the same file.
  s3_key_file: ""
  # Unencrypted HTTP listen address of the S3 API on a gateway node, for a reverse proxy; empty: off.
  s3_plain_listen: ""
  # HTTP port of the S3 API on loopback and for this node's replicas; 0: any.
  s3_local_port: 8448
  # The agent restarts the storage process when it uses more memory than this.
  memory_limit: 1Gi
  # The storage process stops after this long without work, and the next request waits for its start; 0: never.
  idle_timeout: 5m

registries:
  # Mirrors to try, in order, before a registry: {docker.io: mirror.lan:5000 other.lan}; * matches every registry.
  mirrors: {}
  # Insecure registries and mirrors: host:port uses TLS without verification, and http://host:port uses plain HTTP.
  insecure: []
  # CA certificates (PEM) to trust for registries, in addition to the device's own.
  ca_file: ""
  # Credentials file in the format of `docker login`, mode 0600; empty: anonymous.
  credentials_file: ""
  # Maximum concurrent image pulls.
  pulls_at_once: 3
  # Maximum concurrent layer downloads, across all images.
  layers_at_once: 4
  # Pull images from other nodes when no registry provides them, and serve images and the shared files of batches to them while on mains power and an unmetered link.
  neighbours: true
  # Maximum number of nodes that this node serves images to concurrently.
  neighbours_at_once: 2
  # Minimum time that an unused image is kept, even when the disk is nearly full.
  keep_unused: 10m

log:
  # Minimum severity to log: debug, info, warning or error.
  level: info
  # json (one object per line) or text (human-readable).
  format: json

log_shipping:
  # Loki that gets the output of this node's replicas, such as http://HOST:3100; without a path, /loki/api/v1/push is used. Empty: off.
  loki_url: ""
  # File with one `Name: value` per line for Loki, such as Authorization or X-Scope-OrgID.
  loki_headers_file: ""
  # OTLP/HTTP collector that gets the output of this node's replicas, such as http://HOST:4318; without a path, /v1/logs is used. Empty: off.
  otlp_url: ""
  # File with one `Name: value` per line for the collector.
  otlp_headers_file: ""
  # Additional CA certificates (PEM) for those two addresses.
  ca_file: ""
  # Output that is shipped per second and container, with bursts of 64 times as much (at most 16Mi). Beyond it, the newest lines are shipped and a notice replaces the others.
  rate: 64Ki
  # Disk space for compressed output while a destination is unreachable, per destination; beyond it, the oldest lines are dropped.
  buffer: 64Mi

metrics:
  # Listen address of /metrics and /healthz (plain HTTP, loopback by default); empty: off.
  listen: "127.0.0.1:9092"

tracing:
  # OTLP/gRPC collector that spans are sent to, http://HOST:4317 or https://; empty: tracing is off.
  otlp_endpoint: ""
  # Fraction of the traces started here that are sampled, 0 to 1.
  sample_ratio: 1.0
  # Spans per second above which this process starts no new traces, to limit overhead; 0: no limit.
  spans_per_s: 20

ingress:
  # Listen address of plain HTTP; port 0 picks a free one; empty: off.
  listen: "[::]:80"
  # Listen address of HTTPS; port 0 picks a free one; empty: off.
  https_listen: "[::]:443"
  # HOST or HOST:PORT at which clients reach ingress.listen; empty: its address, or the one that the coordinators see.
  advertise: []
  # HOST or HOST:PORT at which clients reach ingress.https_listen; redirects use its port; empty: the hosts of ingress.advertise.
  https_advertise: []
  # Addresses or networks of proxies and tunnels whose X-Forwarded-* headers are believed.
  trusted_proxies: []
  # Addresses or networks of load balancers that start each connection with the PROXY protocol.
  proxy_protocol_from: []
  # Largest size of a request's or response's headers; it sets the size of each buffer.
  header_size: 64Ki
  # Name or path of HAProxy, version 2.4 or later.
  program: haproxy
  # The access log is rotated at this size, and one rotated file is kept.
  access_log: 16Mi

access:
  # UDP port on which private devices connect.
  port: 51820
  # HOST or HOST:PORT at which devices reach access.port; empty: the router's mapping, or the node's address.
  advertise: ""

# Settings of `cloudless-coordinator`. Every line shows the default.

# Name of this coordinator within the fabric.
id: c1
# Directory for the log, snapshots and keys; mode 0700.
data_dir: /var/lib/cloudless/coordinator
# Where the first admin context is written at bootstrap; empty: DATA_DIR/admin.yaml.
admin_context: ""
# File with a token from `cloudlessctl cluster add`, to join that fabric; used only while data_dir is empty.
join_token_file: ""

joining:
  # The fabric's only coordinator, which hands everything over to this one and stops.
  replaces: ""
  # Addresses of the fabric's enrolment listener to try first, such as a tunnel.
  enroll: []
  # Addresses of its mTLS listener to try first.
  api: []

listen:
  # mTLS listener for users, programs and agents.
  api: "0.0.0.0:8443"
  # Enrolment and liveness; the only listener without client certificates.
  enroll: "0.0.0.0:8442"
  # Addresses (host:port) of the mTLS listener advertised to agents and users; empty: this host's addresses.
  advertise: []
  # Addresses of the enrolment listener advertised in join tokens; empty: this host's addresses.
  advertise_enroll: []
  # mTLS listener that serves the API as JSON over HTTP, for example 0.0.0.0:8441; empty: off.
  http: ""
  # mTLS listener for Raft traffic between coordinators.
  member: "0.0.0.0:8444"
  # Address (host:port) of the Raft listener advertised to the other coordinators; empty: this host's address.
  advertise_member: ""
  # Additional DNS names and IP addresses for the coordinator's certificate.
  names: []

identity:
  # SPIFFE trust domain, fixed at first start; empty: taken from the join token, the backup or data_dir, or cloudless.local for a new fabric.
  trust_domain: ""
  # Lifetime of a node's certificate; it is renewed after two thirds of it.
  node_certificate_ttl: 24h
  # How long after its certificate has expired a node returns with its key, without approval; 0: never.
  node_readmission_window: 9600h
  # Lifetime of a user's certificate.
  user_certificate_ttl: 720h
  # How long after its certificate has expired a user's context is renewed with its key; 0: never.
  user_readmission_window: 9600h
  # Default lifetime of a join token.
  token_ttl: 24h
  # Lifetime of a replica's service account token; the agent renews it after half of that.
  service_account_token_ttl: 1h
  # Public domains in which the fabric's CA may also certify the hosts of ingresses.
  private_domains: []

store:
  # Replication engine: raft (1, 3 or 5 coordinators), single (this coordinator only) or etcd (an external etcd).
  engine: raft
  # Size at which a write-ahead log segment is closed.
  segment: 16Mi
  # Number of log entries between snapshots.
  snapshot_entries: 20000

  raft:
    # Interval between the leader's heartbeats to the other coordinators.
    heartbeat: 50ms
    # Election timeout, randomized between this value and twice this value; it grows on slow links and disks.
    election: 250ms

  etcd:
    # Members of the etcd cluster (host:port).
    endpoints: [127.0.0.1:2379]
    # Prefix of all etcd keys of this fabric.
    prefix: /cloudless/
    # CA certificate of etcd (PEM); empty: no TLS.
    ca_file: ""
    # Client certificate for etcd (PEM).
    cert_file: ""
    # Private key of the client certificate (PEM).
    key_file: ""
    # User name for password authentication to etcd; empty: certificate authentication.
    username: ""
    # File that contains the etcd user's password.
    password_file: ""
    # TTL of the leader's etcd lease; a failed leader is replaced when it expires.
    lease_ttl: 3s
    # Compact etcd's history after a snapshot; set to false if other clients need that history.
    compact: true
    # Size up to which the on-disk tables are stored with each snapshot; etcd holds up to five copies.
    tables_limit: 256Mi

backup:
  # Interval between scheduled backups; 0: no scheduled backups.
  interval: 12h
  # Number of scheduled backups to keep; older ones are deleted.
  keep: 5
  # Directory for scheduled backups, which contain the fabric's keys; empty: DATA_DIR/backups.
  directory: ""
  # Give the volumes of a new fabric a standby and snapshots; later, use `cloudlessctl backup defaults`.
  default_protection: true

  s3:
    # URL of the S3 endpoint; empty: backups are not uploaded.
    endpoint: ""
    # Name of an existing bucket.
    bucket: ""
    # Directory in the bucket, for this fabric only.
    prefix: ""
    # Region of the bucket.
    region: us-east-1
    # File with the lines AWS_ACCESS_KEY_ID=, AWS_SECRET_ACCESS_KEY= and PASSWORD=, which encrypts the backups.
    credentials_file: ""
    # CA certificate of the endpoint (PEM); empty: the system's CAs.
    ca_file: ""
    # Number of this coordinator's backups to keep in the bucket.
    keep: 14

  recovery:
    # Number of nodes that keep a recovery copy; 0: none.
    nodes: 3
    # Least time between two updates of the recovery copies.
    interval: 5s

session:
  # Interval between an agent's heartbeats, unless the next two settings make it longer.
  heartbeat_interval: 1s
  # Interval for devices on battery or on a metered link, and for phones and laptops that run nothing.
  heartbeat_interval_battery: 5s
  # Heartbeats per second from all nodes, above which the interval grows; less while the coordinator is overloaded; 0: no limit.
  heartbeat_rate_max: 1000
  # Consecutive missed heartbeats after which a node's last status report is stale.
  heartbeat_misses: 4
  # Missed heartbeats after which a node on a stable link is unreachable.
  silence_misses_min: 2
  # Missed heartbeats after which a node on any link is unreachable.
  silence_misses_max: 30
  # How long a node may be unreachable before it is lost.
  node_lease: 5m
  # Maximum concurrent image blob transfers between nodes through this coordinator; 0: none.
  image_transfers_at_once: 8

scheduler:
  # Weight of the locality term of the score.
  weight_locality: 0.3
  # Weight of the reliability term.
  weight_reliability: 0.25
  # Weight of the cost term.
  weight_cost: 0.15
  # Weight of the utilization term (bin-packing).
  weight_utilization: 0.2
  # Weight of the network penalty, which is subtracted.
  weight_network: 0.1
  # Interval at which autoscalers measure their workloads and decide.
  autoscaler_period: 15s

network:
  # IPv4 network from which each node gets a /24 for its replicas; existing nodes keep their subnets.
  replicas: 10.160.0.0/11
  # Additional IPv4 networks in which nodes may set their own subnets (runtime.subnet); all other nodes route those subnets to them.
  own_subnets: []
  # Largest fabric in which every node learns of all others. Nodes that join a larger one ask a coordinator for each new peer.
  whole_map_nodes_max: 256
  # IPv4 network of the services' virtual IPs; a change affects only new services.
  services: 10.192.0.0/16
  # IPv4 network of private devices; after a change, revoke and add each device.
  devices: 10.193.0.0/20
  # Maximum bytes per second that this coordinator relays between nodes without a direct path; 0: no relaying.
  relay: 4Mi

discovery:
  # Methods in use: name (the coordinator's host name), localhost, mdns (on a LAN), peers (other nodes), calls (from the coordinator); empty: none.
  methods: [name,localhost,mdns,peers,calls]

log:
  # Minimum severity to log: debug, info, warning or error.
  level: info
  # json (one object per line) or text (human-readable).
  format: json

metrics:
  # Listen address of /metrics and /healthz (plain HTTP, loopback by default); empty: off.
  listen: "127.0.0.1:9090"
  # Listen address of /metrics with mutual TLS, for users with the viewer role in all namespaces; empty: off.
  listen_tls: ""
  # Maximum size of the usage history; beyond it, less than 30 days are kept. 0: no history.
  history: 128Mi

tracing:
  # OTLP/gRPC collector that spans are sent to, http://HOST:4317 or https://; empty: tracing is off.
  otlp_endpoint: ""
  # Fraction of the traces started here that are sampled, 0 to 1.
  sample_ratio: 1.0
  # Spans per second above which this process starts no new traces, to limit overhead; 0: no limit.
  spans_per_s: 20

audit:
  # How long audit records are kept.
  retention: 2160h
  # Number of audit records to keep at most; the oldest are deleted first.
  max_records: 5000000
  # Interval at which the audit log is signed and pruned.
  checkpoint_interval: 1m

master_key:
  # External key: file:PATH, env:NAME, passphrase-file:PATH, passphrase-env:NAME or command:PROGRAM; empty: derived from DATA_DIR/tokens.key. An existing fabric adopts it with `cloudlessctl secret migrate-master-key`.
  source: ""
  # The former external key, while migrating to another.
  previous_source: ""
  # Time limit for reading a key source.
  timeout: 10s
  # Interval between automatic rotations of the master key; 0: none.
  rotation_interval: 0s

oidc:
  # Issuer URL of the OpenID Connect provider, exactly as in its ID tokens; empty: no login.
  issuer: ""
  # The fabric's client id at the provider.
  client_id: ""
  # File that contains the client secret; empty: a public client.
  client_secret_file: ""
  # CA certificates of the provider (PEM); empty: those of the system.
  ca_file: ""
  # Scopes to request besides openid.
  scopes: [email,profile]
  # ID token claim with the user's name; an email must be verified.
  user_claim: email
  # ID token claim with the user's groups.
  groups_claim: groups
  # Roles of each group, such as dev=operator@shop viewer; a role without a namespace applies to all.
  roles: {}
  # Redirect URIs of web applications that may log users in.
  redirect_uris: []
  # Lifetime of the API token that a login yields.
  token_ttl: 12h
  # CI jobs that may log in, such as shop=issuer=github repository=example/shop role=operator@shop.
  ci_rules: {}
  # Audience of CI jobs' ID tokens: the host name at which they reach this fabric.
  ci_audience: ""
  # CA certificates of self-hosted CI systems (PEM); empty: those of the system.
  ci_ca_file: ""
  # Lifetime of a CI job's API token.
  ci_token_ttl: 1h

repair:
  # How long a holder may be absent before chunks that would not survive another loss are copied.
  urgent_delay: 10m
  # How long a holder may be absent before all its copies are replaced.
  delay: 4h
  # The same for a device that is usually absent for longer, or if many holders vanish together.
  delay_max: 72h
  # Maximum bytes per second that one holder fetches for repair.
  rate: 32Mi
  # Interval at which each holder verifies its chunks; 0: on request.
  scrub_interval: 720h
  # Maximum bytes per second that a scrub reads.
  scrub_rate: 8Mi
  # Minimum interval between garbage collection sweeps; an upload of one object or part may take this long.
  collection_interval: 1h
  # How long holders keep discarded chunks while they have space; at least two backup intervals.
  trash_retention: 72h

acme:
  # URL of the ACME CA's directory; empty: the CA that `cloudlessctl domain https` has stored, if any.
  directory_url: ""
  # You agree to the CA's terms of service; nothing is ordered without this.
  agree_to_terms: false
  # Email address of the account; optional. Let's Encrypt sends no expiry warnings.
  contact: ""
  # CA certificates that verify the directory (PEM); empty: public CAs.
  ca_file: ""
  # Key id for external account binding, if the CA requires it.
  eab_key_id: ""
  # File with the HMAC key (base64url) for external account binding.
  eab_key_file: ""
  # Delay after a name's first failure; it doubles up to an hour. Less can exceed a public CA's limits.
  retry: 2m
  # Domains that use DNS-01, as DOMAIN=SECRET; the secret in cloudless-ingress has the provider's credentials.
  dns_domains: {}
  # Resolvers that see the DNS as the CA does, as IP[:PORT]; empty: the system's.
  dns_resolvers: []
  # Longest wait for a TXT record to appear on its name servers; the CA is then asked anyway.
  dns_timeout: 20m
  # Further wait after the record has appeared, for anycast servers and caches.
  dns_delay: 1m

notifications:
  # How long a problem lasts before it is sent, and stays away before its all-clear; a warning lasts 5 times as long.
  delay: 2m
  # Address of the console for links in messages; empty: that of listen.http, or no links if that is off.
  console_url: ""

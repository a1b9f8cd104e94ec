# mypy: ignore-errors
from cloudless.api.v1 import access_pb2 as _access_pb2
from cloudless.api.v1 import ingress_backends_pb2 as _ingress_backends_pb2
from cloudless.api.v1 import ingress_table_pb2 as _ingress_table_pb2
from cloudless.api.v1 import recovery_copy_pb2 as _recovery_copy_pb2
from cloudless.api.v1 import service_pb2 as _service_pb2
from cloudless.api.v1 import sleep_pb2 as _sleep_pb2
from cloudless.api.v1 import snapshot_files_pb2 as _snapshot_files_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import types_pb2 as _types_pb2
from cloudless.api.v1 import usage_pb2 as _usage_pb2
from cloudless.api.v1 import volume_task_pb2 as _volume_task_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ImportAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    IMPORT_ACTION_UNSPECIFIED: _ClassVar[ImportAction]
    IMPORT_ACTION_BEGIN: _ClassVar[ImportAction]
    IMPORT_ACTION_ADD: _ClassVar[ImportAction]
    IMPORT_ACTION_FINISH: _ClassVar[ImportAction]
    IMPORT_ACTION_CANCEL: _ClassVar[ImportAction]

class MirrorAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MIRROR_ACTION_UNSPECIFIED: _ClassVar[MirrorAction]
    MIRROR_ACTION_RECORD: _ClassVar[MirrorAction]
    MIRROR_ACTION_USE_VOLUME: _ClassVar[MirrorAction]
    MIRROR_ACTION_USE_SOURCE: _ClassVar[MirrorAction]
    MIRROR_ACTION_ADOPT: _ClassVar[MirrorAction]
IMPORT_ACTION_UNSPECIFIED: ImportAction
IMPORT_ACTION_BEGIN: ImportAction
IMPORT_ACTION_ADD: ImportAction
IMPORT_ACTION_FINISH: ImportAction
IMPORT_ACTION_CANCEL: ImportAction
MIRROR_ACTION_UNSPECIFIED: MirrorAction
MIRROR_ACTION_RECORD: MirrorAction
MIRROR_ACTION_USE_VOLUME: MirrorAction
MIRROR_ACTION_USE_SOURCE: MirrorAction
MIRROR_ACTION_ADOPT: MirrorAction

class ConnectRequest(_message.Message):
    __slots__ = ("hello", "heartbeat", "report", "device", "goodbye", "endpoints", "call_back", "egress_denial", "volumes", "ingress", "access", "node_ports", "wake", "generation")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    REPORT_FIELD_NUMBER: _ClassVar[int]
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    GOODBYE_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    CALL_BACK_FIELD_NUMBER: _ClassVar[int]
    EGRESS_DENIAL_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    NODE_PORTS_FIELD_NUMBER: _ClassVar[int]
    WAKE_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    hello: Hello
    heartbeat: Heartbeat
    report: ReplicaReport
    device: _types_pb2.DeviceInfo
    goodbye: Goodbye
    endpoints: NodeEndpoints
    call_back: CallBack
    egress_denial: EgressDenial
    volumes: VolumeReport
    ingress: _ingress_table_pb2.IngressReport
    access: _access_pb2.AccessReport
    node_ports: _service_pb2.NodePortReport
    wake: _sleep_pb2.WakeRequest
    generation: int
    def __init__(self, hello: _Optional[_Union[Hello, _Mapping]] = ..., heartbeat: _Optional[_Union[Heartbeat, _Mapping]] = ..., report: _Optional[_Union[ReplicaReport, _Mapping]] = ..., device: _Optional[_Union[_types_pb2.DeviceInfo, _Mapping]] = ..., goodbye: _Optional[_Union[Goodbye, _Mapping]] = ..., endpoints: _Optional[_Union[NodeEndpoints, _Mapping]] = ..., call_back: _Optional[_Union[CallBack, _Mapping]] = ..., egress_denial: _Optional[_Union[EgressDenial, _Mapping]] = ..., volumes: _Optional[_Union[VolumeReport, _Mapping]] = ..., ingress: _Optional[_Union[_ingress_table_pb2.IngressReport, _Mapping]] = ..., access: _Optional[_Union[_access_pb2.AccessReport, _Mapping]] = ..., node_ports: _Optional[_Union[_service_pb2.NodePortReport, _Mapping]] = ..., wake: _Optional[_Union[_sleep_pb2.WakeRequest, _Mapping]] = ..., generation: _Optional[int] = ...) -> None: ...

class EgressDenial(_message.Message):
    __slots__ = ("replica_id", "to", "others")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    OTHERS_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    to: _containers.RepeatedScalarFieldContainer[str]
    others: int
    def __init__(self, replica_id: _Optional[str] = ..., to: _Optional[_Iterable[str]] = ..., others: _Optional[int] = ...) -> None: ...

class ConnectResponse(_message.Message):
    __slots__ = ("welcome", "assignments", "heartbeat_ack", "open_channel", "report_ack", "coordinators", "signed_assignments", "lease_renewal", "catalogue", "network", "config_map_part", "ingress", "access", "generation", "traceparents")
    class TraceparentsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    WELCOME_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_ACK_FIELD_NUMBER: _ClassVar[int]
    OPEN_CHANNEL_FIELD_NUMBER: _ClassVar[int]
    REPORT_ACK_FIELD_NUMBER: _ClassVar[int]
    COORDINATORS_FIELD_NUMBER: _ClassVar[int]
    SIGNED_ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    LEASE_RENEWAL_FIELD_NUMBER: _ClassVar[int]
    CATALOGUE_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    CONFIG_MAP_PART_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENTS_FIELD_NUMBER: _ClassVar[int]
    welcome: Welcome
    assignments: AssignmentSet
    heartbeat_ack: HeartbeatAck
    open_channel: OpenChannel
    report_ack: ReportAck
    coordinators: CoordinatorList
    signed_assignments: SignedAssignments
    lease_renewal: SignedLease
    catalogue: Catalogue
    network: NetworkMap
    config_map_part: ConfigMapContent
    ingress: _ingress_table_pb2.IngressTable
    access: _access_pb2.AccessTable
    generation: int
    traceparents: _containers.ScalarMap[str, str]
    def __init__(self, welcome: _Optional[_Union[Welcome, _Mapping]] = ..., assignments: _Optional[_Union[AssignmentSet, _Mapping]] = ..., heartbeat_ack: _Optional[_Union[HeartbeatAck, _Mapping]] = ..., open_channel: _Optional[_Union[OpenChannel, _Mapping]] = ..., report_ack: _Optional[_Union[ReportAck, _Mapping]] = ..., coordinators: _Optional[_Union[CoordinatorList, _Mapping]] = ..., signed_assignments: _Optional[_Union[SignedAssignments, _Mapping]] = ..., lease_renewal: _Optional[_Union[SignedLease, _Mapping]] = ..., catalogue: _Optional[_Union[Catalogue, _Mapping]] = ..., network: _Optional[_Union[NetworkMap, _Mapping]] = ..., config_map_part: _Optional[_Union[ConfigMapContent, _Mapping]] = ..., ingress: _Optional[_Union[_ingress_table_pb2.IngressTable, _Mapping]] = ..., access: _Optional[_Union[_access_pb2.AccessTable, _Mapping]] = ..., generation: _Optional[int] = ..., traceparents: _Optional[_Mapping[str, str]] = ...) -> None: ...

class Catalogue(_message.Message):
    __slots__ = ("revision", "full", "more", "network", "services", "removed", "nodes", "isolated", "policies", "removed_policies", "digest", "replicas", "peers", "peers_full")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    ISOLATED_FIELD_NUMBER: _ClassVar[int]
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_POLICIES_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    PEERS_FULL_FIELD_NUMBER: _ClassVar[int]
    revision: int
    full: bool
    more: bool
    network: str
    services: _containers.RepeatedCompositeFieldContainer[_service_pb2.CatalogueService]
    removed: _containers.RepeatedCompositeFieldContainer[ServiceName]
    nodes: _containers.RepeatedCompositeFieldContainer[_service_pb2.CatalogueNode]
    isolated: bool
    policies: _containers.RepeatedCompositeFieldContainer[_service_pb2.CataloguePolicy]
    removed_policies: _containers.RepeatedCompositeFieldContainer[ServiceName]
    digest: bytes
    replicas: str
    peers: _containers.RepeatedCompositeFieldContainer[_service_pb2.CatalogueNode]
    peers_full: bool
    def __init__(self, revision: _Optional[int] = ..., full: _Optional[bool] = ..., more: _Optional[bool] = ..., network: _Optional[str] = ..., services: _Optional[_Iterable[_Union[_service_pb2.CatalogueService, _Mapping]]] = ..., removed: _Optional[_Iterable[_Union[ServiceName, _Mapping]]] = ..., nodes: _Optional[_Iterable[_Union[_service_pb2.CatalogueNode, _Mapping]]] = ..., isolated: _Optional[bool] = ..., policies: _Optional[_Iterable[_Union[_service_pb2.CataloguePolicy, _Mapping]]] = ..., removed_policies: _Optional[_Iterable[_Union[ServiceName, _Mapping]]] = ..., digest: _Optional[bytes] = ..., replicas: _Optional[str] = ..., peers: _Optional[_Iterable[_Union[_service_pb2.CatalogueNode, _Mapping]]] = ..., peers_full: _Optional[bool] = ...) -> None: ...

class ServiceName(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class NodeEndpoints(_message.Message):
    __slots__ = ("subnet", "held", "port", "addresses", "known", "outside", "relays", "takes_partial", "wanted_nodes", "wanted_blocks", "host_networks")
    SUBNET_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    OUTSIDE_FIELD_NUMBER: _ClassVar[int]
    RELAYS_FIELD_NUMBER: _ClassVar[int]
    TAKES_PARTIAL_FIELD_NUMBER: _ClassVar[int]
    WANTED_NODES_FIELD_NUMBER: _ClassVar[int]
    WANTED_BLOCKS_FIELD_NUMBER: _ClassVar[int]
    HOST_NETWORKS_FIELD_NUMBER: _ClassVar[int]
    subnet: str
    held: _containers.RepeatedScalarFieldContainer[str]
    port: int
    addresses: _containers.RepeatedScalarFieldContainer[str]
    known: bytes
    outside: _containers.RepeatedScalarFieldContainer[str]
    relays: bool
    takes_partial: bool
    wanted_nodes: _containers.RepeatedScalarFieldContainer[str]
    wanted_blocks: _containers.RepeatedScalarFieldContainer[int]
    host_networks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, subnet: _Optional[str] = ..., held: _Optional[_Iterable[str]] = ..., port: _Optional[int] = ..., addresses: _Optional[_Iterable[str]] = ..., known: _Optional[bytes] = ..., outside: _Optional[_Iterable[str]] = ..., relays: _Optional[bool] = ..., takes_partial: _Optional[bool] = ..., wanted_nodes: _Optional[_Iterable[str]] = ..., wanted_blocks: _Optional[_Iterable[int]] = ..., host_networks: _Optional[_Iterable[str]] = ...) -> None: ...

class CallBack(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    def __init__(self, node_id: _Optional[str] = ...) -> None: ...

class NetworkMap(_message.Message):
    __slots__ = ("full", "peers", "removed", "replicas", "digest", "partial")
    FULL_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    full: bool
    peers: _containers.RepeatedCompositeFieldContainer[NetworkPeer]
    removed: _containers.RepeatedScalarFieldContainer[str]
    replicas: str
    digest: bytes
    partial: bool
    def __init__(self, full: _Optional[bool] = ..., peers: _Optional[_Iterable[_Union[NetworkPeer, _Mapping]]] = ..., removed: _Optional[_Iterable[str]] = ..., replicas: _Optional[str] = ..., digest: _Optional[bytes] = ..., partial: _Optional[bool] = ...) -> None: ...

class NetworkPeer(_message.Message):
    __slots__ = ("node_id", "public_key_sha256", "subnets", "endpoints", "nat_addresses", "relays")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    SUBNETS_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    NAT_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    RELAYS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    public_key_sha256: str
    subnets: _containers.RepeatedScalarFieldContainer[str]
    endpoints: _containers.RepeatedScalarFieldContainer[str]
    nat_addresses: _containers.RepeatedScalarFieldContainer[str]
    relays: bool
    def __init__(self, node_id: _Optional[str] = ..., public_key_sha256: _Optional[str] = ..., subnets: _Optional[_Iterable[str]] = ..., endpoints: _Optional[_Iterable[str]] = ..., nat_addresses: _Optional[_Iterable[str]] = ..., relays: _Optional[bool] = ...) -> None: ...

class CoordinatorList(_message.Message):
    __slots__ = ("addresses",)
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    addresses: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, addresses: _Optional[_Iterable[str]] = ...) -> None: ...

class Hello(_message.Message):
    __slots__ = ("boot_id", "instance_id", "device", "wall_clock_ms", "assignments_revision", "only_with_leader", "signed_assignments", "journal_refused", "catalogue", "ingress", "ingress_running", "access", "access_running", "adaptive_heartbeat", "catalogue_digest", "catalogue_revision", "assignment_patches", "catalogue_partial", "catalogue_peers", "call_port", "signed_lease", "recovery_copy_index", "generation")
    BOOT_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    WALL_CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_REVISION_FIELD_NUMBER: _ClassVar[int]
    ONLY_WITH_LEADER_FIELD_NUMBER: _ClassVar[int]
    SIGNED_ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_REFUSED_FIELD_NUMBER: _ClassVar[int]
    CATALOGUE_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    INGRESS_RUNNING_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    ACCESS_RUNNING_FIELD_NUMBER: _ClassVar[int]
    ADAPTIVE_HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    CATALOGUE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    CATALOGUE_REVISION_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENT_PATCHES_FIELD_NUMBER: _ClassVar[int]
    CATALOGUE_PARTIAL_FIELD_NUMBER: _ClassVar[int]
    CATALOGUE_PEERS_FIELD_NUMBER: _ClassVar[int]
    CALL_PORT_FIELD_NUMBER: _ClassVar[int]
    SIGNED_LEASE_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_COPY_INDEX_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    boot_id: str
    instance_id: str
    device: _types_pb2.DeviceInfo
    wall_clock_ms: int
    assignments_revision: int
    only_with_leader: bool
    signed_assignments: bool
    journal_refused: str
    catalogue: bool
    ingress: bool
    ingress_running: bool
    access: bool
    access_running: bool
    adaptive_heartbeat: bool
    catalogue_digest: bytes
    catalogue_revision: int
    assignment_patches: bool
    catalogue_partial: bool
    catalogue_peers: _containers.RepeatedScalarFieldContainer[str]
    call_port: int
    signed_lease: bytes
    recovery_copy_index: int
    generation: int
    def __init__(self, boot_id: _Optional[str] = ..., instance_id: _Optional[str] = ..., device: _Optional[_Union[_types_pb2.DeviceInfo, _Mapping]] = ..., wall_clock_ms: _Optional[int] = ..., assignments_revision: _Optional[int] = ..., only_with_leader: _Optional[bool] = ..., signed_assignments: _Optional[bool] = ..., journal_refused: _Optional[str] = ..., catalogue: _Optional[bool] = ..., ingress: _Optional[bool] = ..., ingress_running: _Optional[bool] = ..., access: _Optional[bool] = ..., access_running: _Optional[bool] = ..., adaptive_heartbeat: _Optional[bool] = ..., catalogue_digest: _Optional[bytes] = ..., catalogue_revision: _Optional[int] = ..., assignment_patches: _Optional[bool] = ..., catalogue_partial: _Optional[bool] = ..., catalogue_peers: _Optional[_Iterable[str]] = ..., call_port: _Optional[int] = ..., signed_lease: _Optional[bytes] = ..., recovery_copy_index: _Optional[int] = ..., generation: _Optional[int] = ...) -> None: ...

class Welcome(_message.Message):
    __slots__ = ("coordinator_id", "heartbeat_interval_ms", "wall_clock_ms", "coordinators", "leaderless", "next_heartbeat_ms")
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    WALL_CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    COORDINATORS_FIELD_NUMBER: _ClassVar[int]
    LEADERLESS_FIELD_NUMBER: _ClassVar[int]
    NEXT_HEARTBEAT_MS_FIELD_NUMBER: _ClassVar[int]
    coordinator_id: str
    heartbeat_interval_ms: int
    wall_clock_ms: int
    coordinators: _containers.RepeatedScalarFieldContainer[str]
    leaderless: bool
    next_heartbeat_ms: int
    def __init__(self, coordinator_id: _Optional[str] = ..., heartbeat_interval_ms: _Optional[int] = ..., wall_clock_ms: _Optional[int] = ..., coordinators: _Optional[_Iterable[str]] = ..., leaderless: _Optional[bool] = ..., next_heartbeat_ms: _Optional[int] = ...) -> None: ...

class Heartbeat(_message.Message):
    __slots__ = ("sequence", "usage", "wall_clock_ms", "next_ms")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    USAGE_FIELD_NUMBER: _ClassVar[int]
    WALL_CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_MS_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    usage: _types_pb2.NodeUsage
    wall_clock_ms: int
    next_ms: int
    def __init__(self, sequence: _Optional[int] = ..., usage: _Optional[_Union[_types_pb2.NodeUsage, _Mapping]] = ..., wall_clock_ms: _Optional[int] = ..., next_ms: _Optional[int] = ...) -> None: ...

class HeartbeatAck(_message.Message):
    __slots__ = ("sequence", "leaderless", "authority_step", "storage", "storage_gateway", "next_heartbeat_ms", "archive_logs")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    LEADERLESS_FIELD_NUMBER: _ClassVar[int]
    AUTHORITY_STEP_FIELD_NUMBER: _ClassVar[int]
    STORAGE_FIELD_NUMBER: _ClassVar[int]
    STORAGE_GATEWAY_FIELD_NUMBER: _ClassVar[int]
    NEXT_HEARTBEAT_MS_FIELD_NUMBER: _ClassVar[int]
    ARCHIVE_LOGS_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    leaderless: bool
    authority_step: int
    storage: bool
    storage_gateway: bool
    next_heartbeat_ms: int
    archive_logs: bool
    def __init__(self, sequence: _Optional[int] = ..., leaderless: _Optional[bool] = ..., authority_step: _Optional[int] = ..., storage: _Optional[bool] = ..., storage_gateway: _Optional[bool] = ..., next_heartbeat_ms: _Optional[int] = ..., archive_logs: _Optional[bool] = ...) -> None: ...

class ReplicaReport(_message.Message):
    __slots__ = ("sequence", "full", "replicas")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    full: bool
    replicas: _containers.RepeatedCompositeFieldContainer[ReplicaObservation]
    def __init__(self, sequence: _Optional[int] = ..., full: _Optional[bool] = ..., replicas: _Optional[_Iterable[_Union[ReplicaObservation, _Mapping]]] = ...) -> None: ...

class ReplicaObservation(_message.Message):
    __slots__ = ("replica_id", "status", "gone", "traceparent")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    GONE_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    status: _types_pb2.ReplicaStatus
    gone: bool
    traceparent: str
    def __init__(self, replica_id: _Optional[str] = ..., status: _Optional[_Union[_types_pb2.ReplicaStatus, _Mapping]] = ..., gone: _Optional[bool] = ..., traceparent: _Optional[str] = ...) -> None: ...

class ReportAck(_message.Message):
    __slots__ = ("sequence",)
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    def __init__(self, sequence: _Optional[int] = ...) -> None: ...

class Goodbye(_message.Message):
    __slots__ = ("reason",)
    REASON_FIELD_NUMBER: _ClassVar[int]
    reason: str
    def __init__(self, reason: _Optional[str] = ...) -> None: ...

class AssignmentSet(_message.Message):
    __slots__ = ("revision", "assignments", "volumes")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    revision: int
    assignments: _containers.RepeatedCompositeFieldContainer[Assignment]
    volumes: _containers.RepeatedCompositeFieldContainer[AssignedVolume]
    def __init__(self, revision: _Optional[int] = ..., assignments: _Optional[_Iterable[_Union[Assignment, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[AssignedVolume, _Mapping]]] = ...) -> None: ...

class SignedAssignments(_message.Message):
    __slots__ = ("assignments", "lease", "config_maps", "patch")
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    LEASE_FIELD_NUMBER: _ClassVar[int]
    CONFIG_MAPS_FIELD_NUMBER: _ClassVar[int]
    PATCH_FIELD_NUMBER: _ClassVar[int]
    assignments: bytes
    lease: SignedLease
    config_maps: _containers.RepeatedCompositeFieldContainer[ConfigMapContent]
    patch: _containers.RepeatedCompositeFieldContainer[AssignmentsPiece]
    def __init__(self, assignments: _Optional[bytes] = ..., lease: _Optional[_Union[SignedLease, _Mapping]] = ..., config_maps: _Optional[_Iterable[_Union[ConfigMapContent, _Mapping]]] = ..., patch: _Optional[_Iterable[_Union[AssignmentsPiece, _Mapping]]] = ...) -> None: ...

class AssignmentsPiece(_message.Message):
    __slots__ = ("skip", "keep", "insert")
    SKIP_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    INSERT_FIELD_NUMBER: _ClassVar[int]
    skip: int
    keep: int
    insert: bytes
    def __init__(self, skip: _Optional[int] = ..., keep: _Optional[int] = ..., insert: _Optional[bytes] = ...) -> None: ...

class ConfigMapContent(_message.Message):
    __slots__ = ("sha256", "data")
    SHA256_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    sha256: bytes
    data: bytes
    def __init__(self, sha256: _Optional[bytes] = ..., data: _Optional[bytes] = ...) -> None: ...

class ConfigMapDigest(_message.Message):
    __slots__ = ("namespace", "name", "sha256")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SHA256_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    sha256: bytes
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., sha256: _Optional[bytes] = ...) -> None: ...

class AssignmentList(_message.Message):
    __slots__ = ("assignments", "volumes", "config_maps", "volume_tasks", "kept_files")
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    CONFIG_MAPS_FIELD_NUMBER: _ClassVar[int]
    VOLUME_TASKS_FIELD_NUMBER: _ClassVar[int]
    KEPT_FILES_FIELD_NUMBER: _ClassVar[int]
    assignments: _containers.RepeatedCompositeFieldContainer[Assignment]
    volumes: _containers.RepeatedCompositeFieldContainer[AssignedVolume]
    config_maps: _containers.RepeatedCompositeFieldContainer[ConfigMapDigest]
    volume_tasks: _containers.RepeatedCompositeFieldContainer[_volume_task_pb2.VolumeTask]
    kept_files: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, assignments: _Optional[_Iterable[_Union[Assignment, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[AssignedVolume, _Mapping]]] = ..., config_maps: _Optional[_Iterable[_Union[ConfigMapDigest, _Mapping]]] = ..., volume_tasks: _Optional[_Iterable[_Union[_volume_task_pb2.VolumeTask, _Mapping]]] = ..., kept_files: _Optional[_Iterable[str]] = ...) -> None: ...

class AssignmentLease(_message.Message):
    __slots__ = ("trust_domain", "node_id", "revision", "assignments_sha256", "issued_at_ms", "expires_at_ms")
    TRUST_DOMAIN_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_SHA256_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    trust_domain: str
    node_id: str
    revision: int
    assignments_sha256: bytes
    issued_at_ms: int
    expires_at_ms: int
    def __init__(self, trust_domain: _Optional[str] = ..., node_id: _Optional[str] = ..., revision: _Optional[int] = ..., assignments_sha256: _Optional[bytes] = ..., issued_at_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ...) -> None: ...

class SignedLease(_message.Message):
    __slots__ = ("lease", "signature", "certificates")
    LEASE_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    lease: bytes
    signature: bytes
    certificates: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, lease: _Optional[bytes] = ..., signature: _Optional[bytes] = ..., certificates: _Optional[_Iterable[bytes]] = ...) -> None: ...

class AssignedVolume(_message.Message):
    __slots__ = ("uid", "namespace", "name", "size_bytes", "epoch", "create", "deleted", "restoring", "importing", "thin", "watched", "directory", "share", "disk", "accepted_index")
    UID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    CREATE_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    RESTORING_FIELD_NUMBER: _ClassVar[int]
    IMPORTING_FIELD_NUMBER: _ClassVar[int]
    THIN_FIELD_NUMBER: _ClassVar[int]
    WATCHED_FIELD_NUMBER: _ClassVar[int]
    DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_INDEX_FIELD_NUMBER: _ClassVar[int]
    uid: str
    namespace: str
    name: str
    size_bytes: int
    epoch: int
    create: bool
    deleted: bool
    restoring: bool
    importing: bool
    thin: bool
    watched: bool
    directory: _types_pb2.VolumeDirectory
    share: _types_pb2.VolumeShare
    disk: str
    accepted_index: int
    def __init__(self, uid: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., size_bytes: _Optional[int] = ..., epoch: _Optional[int] = ..., create: _Optional[bool] = ..., deleted: _Optional[bool] = ..., restoring: _Optional[bool] = ..., importing: _Optional[bool] = ..., thin: _Optional[bool] = ..., watched: _Optional[bool] = ..., directory: _Optional[_Union[_types_pb2.VolumeDirectory, _Mapping]] = ..., share: _Optional[_Union[_types_pb2.VolumeShare, _Mapping]] = ..., disk: _Optional[str] = ..., accepted_index: _Optional[int] = ...) -> None: ...

class VolumeReport(_message.Message):
    __slots__ = ("volumes",)
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    volumes: _containers.RepeatedCompositeFieldContainer[_types_pb2.VolumeObservation]
    def __init__(self, volumes: _Optional[_Iterable[_Union[_types_pb2.VolumeObservation, _Mapping]]] = ...) -> None: ...

class ConfigMapData(_message.Message):
    __slots__ = ("name", "data", "binary_data", "immutable")
    class DataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class BinaryDataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    BINARY_DATA_FIELD_NUMBER: _ClassVar[int]
    IMMUTABLE_FIELD_NUMBER: _ClassVar[int]
    name: str
    data: _containers.ScalarMap[str, str]
    binary_data: _containers.ScalarMap[str, str]
    immutable: bool
    def __init__(self, name: _Optional[str] = ..., data: _Optional[_Mapping[str, str]] = ..., binary_data: _Optional[_Mapping[str, str]] = ..., immutable: _Optional[bool] = ...) -> None: ...

class Assignment(_message.Message):
    __slots__ = ("replica_id", "workload", "namespace", "generation", "spec", "stopping", "stop_reason", "signatures", "name", "labels", "volumes", "config_maps", "host_grant", "granted_paths", "more_capabilities", "unsandboxed", "image_digests", "gpus", "stopped_containers", "keeps_layers", "files_id", "requests_volumes", "paused", "fails_over")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class ImageDigestsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    STOPPING_FIELD_NUMBER: _ClassVar[int]
    STOP_REASON_FIELD_NUMBER: _ClassVar[int]
    SIGNATURES_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    CONFIG_MAPS_FIELD_NUMBER: _ClassVar[int]
    HOST_GRANT_FIELD_NUMBER: _ClassVar[int]
    GRANTED_PATHS_FIELD_NUMBER: _ClassVar[int]
    MORE_CAPABILITIES_FIELD_NUMBER: _ClassVar[int]
    UNSANDBOXED_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DIGESTS_FIELD_NUMBER: _ClassVar[int]
    GPUS_FIELD_NUMBER: _ClassVar[int]
    STOPPED_CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    KEEPS_LAYERS_FIELD_NUMBER: _ClassVar[int]
    FILES_ID_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    FAILS_OVER_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    workload: str
    namespace: str
    generation: int
    spec: _spec_pb2.WorkloadSpec
    stopping: bool
    stop_reason: str
    signatures: _containers.RepeatedCompositeFieldContainer[_types_pb2.SignatureDemand]
    name: str
    labels: _containers.ScalarMap[str, str]
    volumes: _containers.RepeatedCompositeFieldContainer[_types_pb2.VolumeAttachment]
    config_maps: _containers.RepeatedCompositeFieldContainer[ConfigMapData]
    host_grant: _types_pb2.NodeGrant
    granted_paths: _containers.RepeatedScalarFieldContainer[str]
    more_capabilities: _containers.RepeatedScalarFieldContainer[str]
    unsandboxed: bool
    image_digests: _containers.ScalarMap[str, str]
    gpus: _containers.RepeatedCompositeFieldContainer[_types_pb2.GpuAllocation]
    stopped_containers: _containers.RepeatedCompositeFieldContainer[_types_pb2.StoppedContainer]
    keeps_layers: bool
    files_id: str
    requests_volumes: bool
    paused: bool
    fails_over: bool
    def __init__(self, replica_id: _Optional[str] = ..., workload: _Optional[str] = ..., namespace: _Optional[str] = ..., generation: _Optional[int] = ..., spec: _Optional[_Union[_spec_pb2.WorkloadSpec, _Mapping]] = ..., stopping: _Optional[bool] = ..., stop_reason: _Optional[str] = ..., signatures: _Optional[_Iterable[_Union[_types_pb2.SignatureDemand, _Mapping]]] = ..., name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., volumes: _Optional[_Iterable[_Union[_types_pb2.VolumeAttachment, _Mapping]]] = ..., config_maps: _Optional[_Iterable[_Union[ConfigMapData, _Mapping]]] = ..., host_grant: _Optional[_Union[_types_pb2.NodeGrant, _Mapping]] = ..., granted_paths: _Optional[_Iterable[str]] = ..., more_capabilities: _Optional[_Iterable[str]] = ..., unsandboxed: _Optional[bool] = ..., image_digests: _Optional[_Mapping[str, str]] = ..., gpus: _Optional[_Iterable[_Union[_types_pb2.GpuAllocation, _Mapping]]] = ..., stopped_containers: _Optional[_Iterable[_Union[_types_pb2.StoppedContainer, _Mapping]]] = ..., keeps_layers: _Optional[bool] = ..., files_id: _Optional[str] = ..., requests_volumes: _Optional[bool] = ..., paused: _Optional[bool] = ..., fails_over: _Optional[bool] = ...) -> None: ...

class OpenChannel(_message.Message):
    __slots__ = ("channel_id", "logs", "exec", "import_image", "list_images", "pull_image", "prune_images", "serve_blob", "resolve_image", "port", "copy", "usage", "idle", "listeners", "traffic", "usage_samples", "volume_round", "meet", "path", "ping", "diagnose", "access_log", "release", "recovery_copy", "chunk_call", "snapshot_files", "item_output", "disk")
    CHANNEL_ID_FIELD_NUMBER: _ClassVar[int]
    LOGS_FIELD_NUMBER: _ClassVar[int]
    EXEC_FIELD_NUMBER: _ClassVar[int]
    IMPORT_IMAGE_FIELD_NUMBER: _ClassVar[int]
    LIST_IMAGES_FIELD_NUMBER: _ClassVar[int]
    PULL_IMAGE_FIELD_NUMBER: _ClassVar[int]
    PRUNE_IMAGES_FIELD_NUMBER: _ClassVar[int]
    SERVE_BLOB_FIELD_NUMBER: _ClassVar[int]
    RESOLVE_IMAGE_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    COPY_FIELD_NUMBER: _ClassVar[int]
    USAGE_FIELD_NUMBER: _ClassVar[int]
    IDLE_FIELD_NUMBER: _ClassVar[int]
    LISTENERS_FIELD_NUMBER: _ClassVar[int]
    TRAFFIC_FIELD_NUMBER: _ClassVar[int]
    USAGE_SAMPLES_FIELD_NUMBER: _ClassVar[int]
    VOLUME_ROUND_FIELD_NUMBER: _ClassVar[int]
    MEET_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    PING_FIELD_NUMBER: _ClassVar[int]
    DIAGNOSE_FIELD_NUMBER: _ClassVar[int]
    ACCESS_LOG_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_COPY_FIELD_NUMBER: _ClassVar[int]
    CHUNK_CALL_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FILES_FIELD_NUMBER: _ClassVar[int]
    ITEM_OUTPUT_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    channel_id: str
    logs: LogsOpen
    exec: ExecOpen
    import_image: ImportOpen
    list_images: ListImagesOpen
    pull_image: PullImageOpen
    prune_images: PruneImagesOpen
    serve_blob: ServeBlobOpen
    resolve_image: ResolveImageOpen
    port: PortOpen
    copy: CopyOpen
    usage: UsageOpen
    idle: _sleep_pb2.IdleOpen
    listeners: _ingress_backends_pb2.ListenersOpen
    traffic: _sleep_pb2.TrafficOpen
    usage_samples: _usage_pb2.UsageSamplesOpen
    volume_round: VolumeRoundOpen
    meet: MeetOpen
    path: PathOpen
    ping: PingOpen
    diagnose: DiagnoseOpen
    access_log: AccessLogOpen
    release: ReleaseOpen
    recovery_copy: _recovery_copy_pb2.RecoveryCopyOpen
    chunk_call: ChunkCallOpen
    snapshot_files: _snapshot_files_pb2.SnapshotFilesOpen
    item_output: ItemOutputOpen
    disk: DiskOpen
    def __init__(self, channel_id: _Optional[str] = ..., logs: _Optional[_Union[LogsOpen, _Mapping]] = ..., exec: _Optional[_Union[ExecOpen, _Mapping]] = ..., import_image: _Optional[_Union[ImportOpen, _Mapping]] = ..., list_images: _Optional[_Union[ListImagesOpen, _Mapping]] = ..., pull_image: _Optional[_Union[PullImageOpen, _Mapping]] = ..., prune_images: _Optional[_Union[PruneImagesOpen, _Mapping]] = ..., serve_blob: _Optional[_Union[ServeBlobOpen, _Mapping]] = ..., resolve_image: _Optional[_Union[ResolveImageOpen, _Mapping]] = ..., port: _Optional[_Union[PortOpen, _Mapping]] = ..., copy: _Optional[_Union[CopyOpen, _Mapping]] = ..., usage: _Optional[_Union[UsageOpen, _Mapping]] = ..., idle: _Optional[_Union[_sleep_pb2.IdleOpen, _Mapping]] = ..., listeners: _Optional[_Union[_ingress_backends_pb2.ListenersOpen, _Mapping]] = ..., traffic: _Optional[_Union[_sleep_pb2.TrafficOpen, _Mapping]] = ..., usage_samples: _Optional[_Union[_usage_pb2.UsageSamplesOpen, _Mapping]] = ..., volume_round: _Optional[_Union[VolumeRoundOpen, _Mapping]] = ..., meet: _Optional[_Union[MeetOpen, _Mapping]] = ..., path: _Optional[_Union[PathOpen, _Mapping]] = ..., ping: _Optional[_Union[PingOpen, _Mapping]] = ..., diagnose: _Optional[_Union[DiagnoseOpen, _Mapping]] = ..., access_log: _Optional[_Union[AccessLogOpen, _Mapping]] = ..., release: _Optional[_Union[ReleaseOpen, _Mapping]] = ..., recovery_copy: _Optional[_Union[_recovery_copy_pb2.RecoveryCopyOpen, _Mapping]] = ..., chunk_call: _Optional[_Union[ChunkCallOpen, _Mapping]] = ..., snapshot_files: _Optional[_Union[_snapshot_files_pb2.SnapshotFilesOpen, _Mapping]] = ..., item_output: _Optional[_Union[ItemOutputOpen, _Mapping]] = ..., disk: _Optional[_Union[DiskOpen, _Mapping]] = ...) -> None: ...

class ChunkCallOpen(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class LogsOpen(_message.Message):
    __slots__ = ("replica_id", "container", "follow", "tail_lines", "since_ms", "timestamps", "previous", "namespace", "from_position")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    TAIL_LINES_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMPS_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    FROM_POSITION_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    container: str
    follow: bool
    tail_lines: int
    since_ms: int
    timestamps: bool
    previous: bool
    namespace: str
    from_position: int
    def __init__(self, replica_id: _Optional[str] = ..., container: _Optional[str] = ..., follow: _Optional[bool] = ..., tail_lines: _Optional[int] = ..., since_ms: _Optional[int] = ..., timestamps: _Optional[bool] = ..., previous: _Optional[bool] = ..., namespace: _Optional[str] = ..., from_position: _Optional[int] = ...) -> None: ...

class ItemOutputOpen(_message.Message):
    __slots__ = ("replica_id", "run", "token", "follow", "tail_lines")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    TAIL_LINES_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    run: int
    token: int
    follow: bool
    tail_lines: int
    def __init__(self, replica_id: _Optional[str] = ..., run: _Optional[int] = ..., token: _Optional[int] = ..., follow: _Optional[bool] = ..., tail_lines: _Optional[int] = ...) -> None: ...

class AccessLogOpen(_message.Message):
    __slots__ = ("namespace", "ingress", "follow", "tail_lines", "since_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    TAIL_LINES_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    ingress: str
    follow: bool
    tail_lines: int
    since_ms: int
    def __init__(self, namespace: _Optional[str] = ..., ingress: _Optional[str] = ..., follow: _Optional[bool] = ..., tail_lines: _Optional[int] = ..., since_ms: _Optional[int] = ...) -> None: ...

class PortOpen(_message.Message):
    __slots__ = ("replica_id", "port")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    port: int
    def __init__(self, replica_id: _Optional[str] = ..., port: _Optional[int] = ...) -> None: ...

class CopyOpen(_message.Message):
    __slots__ = ("replica_id", "container", "path", "upload", "contents", "volume", "volume_uid", "keep_owners", "compare", "import_step", "mirror", "of_node")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_FIELD_NUMBER: _ClassVar[int]
    CONTENTS_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    VOLUME_UID_FIELD_NUMBER: _ClassVar[int]
    KEEP_OWNERS_FIELD_NUMBER: _ClassVar[int]
    COMPARE_FIELD_NUMBER: _ClassVar[int]
    IMPORT_STEP_FIELD_NUMBER: _ClassVar[int]
    MIRROR_FIELD_NUMBER: _ClassVar[int]
    OF_NODE_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    container: str
    path: str
    upload: bool
    contents: bool
    volume: str
    volume_uid: str
    keep_owners: bool
    compare: FileComparison
    import_step: ImportStep
    mirror: MirrorStep
    of_node: bool
    def __init__(self, replica_id: _Optional[str] = ..., container: _Optional[str] = ..., path: _Optional[str] = ..., upload: _Optional[bool] = ..., contents: _Optional[bool] = ..., volume: _Optional[str] = ..., volume_uid: _Optional[str] = ..., keep_owners: _Optional[bool] = ..., compare: _Optional[_Union[FileComparison, _Mapping]] = ..., import_step: _Optional[_Union[ImportStep, _Mapping]] = ..., mirror: _Optional[_Union[MirrorStep, _Mapping]] = ..., of_node: _Optional[bool] = ...) -> None: ...

class ImportStep(_message.Message):
    __slots__ = ("action", "replace", "previous", "position", "continues")
    ACTION_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    CONTINUES_FIELD_NUMBER: _ClassVar[int]
    action: ImportAction
    replace: bool
    previous: str
    position: str
    continues: bool
    def __init__(self, action: _Optional[_Union[ImportAction, str]] = ..., replace: _Optional[bool] = ..., previous: _Optional[str] = ..., position: _Optional[str] = ..., continues: _Optional[bool] = ...) -> None: ...

class ImportState(_message.Message):
    __slots__ = ("importing", "position", "has_files")
    IMPORTING_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    HAS_FILES_FIELD_NUMBER: _ClassVar[int]
    importing: bool
    position: str
    has_files: bool
    def __init__(self, importing: _Optional[bool] = ..., position: _Optional[str] = ..., has_files: _Optional[bool] = ...) -> None: ...

class MirrorStep(_message.Message):
    __slots__ = ("digests", "action", "kept", "left")
    class DigestsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    digests: _containers.ScalarMap[str, str]
    action: MirrorAction
    kept: _containers.RepeatedScalarFieldContainer[str]
    left: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, digests: _Optional[_Mapping[str, str]] = ..., action: _Optional[_Union[MirrorAction, str]] = ..., kept: _Optional[_Iterable[str]] = ..., left: _Optional[_Iterable[str]] = ...) -> None: ...

class FileComparison(_message.Message):
    __slots__ = ("workload", "digests", "deleted", "whole", "texts")
    class DigestsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class TextsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    TEXTS_FIELD_NUMBER: _ClassVar[int]
    workload: str
    digests: _containers.ScalarMap[str, str]
    deleted: _containers.RepeatedScalarFieldContainer[str]
    whole: bool
    texts: _containers.ScalarMap[str, bytes]
    def __init__(self, workload: _Optional[str] = ..., digests: _Optional[_Mapping[str, str]] = ..., deleted: _Optional[_Iterable[str]] = ..., whole: _Optional[bool] = ..., texts: _Optional[_Mapping[str, bytes]] = ...) -> None: ...

class ComparedFiles(_message.Message):
    __slots__ = ("replaced", "kept", "newly_kept", "newly_left", "knows_news")
    REPLACED_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    NEWLY_KEPT_FIELD_NUMBER: _ClassVar[int]
    NEWLY_LEFT_FIELD_NUMBER: _ClassVar[int]
    KNOWS_NEWS_FIELD_NUMBER: _ClassVar[int]
    replaced: _containers.RepeatedScalarFieldContainer[str]
    kept: _containers.RepeatedScalarFieldContainer[str]
    newly_kept: _containers.RepeatedScalarFieldContainer[str]
    newly_left: _containers.RepeatedScalarFieldContainer[str]
    knows_news: bool
    def __init__(self, replaced: _Optional[_Iterable[str]] = ..., kept: _Optional[_Iterable[str]] = ..., newly_kept: _Optional[_Iterable[str]] = ..., newly_left: _Optional[_Iterable[str]] = ..., knows_news: _Optional[bool] = ...) -> None: ...

class CopyReport(_message.Message):
    __slots__ = ("files", "bytes", "left_out", "left_out_count", "compared", "import_state")
    FILES_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    LEFT_OUT_COUNT_FIELD_NUMBER: _ClassVar[int]
    COMPARED_FIELD_NUMBER: _ClassVar[int]
    IMPORT_STATE_FIELD_NUMBER: _ClassVar[int]
    files: int
    bytes: int
    left_out: _containers.RepeatedScalarFieldContainer[str]
    left_out_count: int
    compared: ComparedFiles
    import_state: ImportState
    def __init__(self, files: _Optional[int] = ..., bytes: _Optional[int] = ..., left_out: _Optional[_Iterable[str]] = ..., left_out_count: _Optional[int] = ..., compared: _Optional[_Union[ComparedFiles, _Mapping]] = ..., import_state: _Optional[_Union[ImportState, _Mapping]] = ...) -> None: ...

class MeetOpen(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    def __init__(self, node_id: _Optional[str] = ...) -> None: ...

class PathOpen(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    def __init__(self, node_id: _Optional[str] = ...) -> None: ...

class NetworkPath(_message.Message):
    __slots__ = ("endpoint", "begun_by", "rtt_us", "relay", "kind")
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    BEGUN_BY_FIELD_NUMBER: _ClassVar[int]
    RTT_US_FIELD_NUMBER: _ClassVar[int]
    RELAY_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    endpoint: str
    begun_by: str
    rtt_us: int
    relay: str
    kind: str
    def __init__(self, endpoint: _Optional[str] = ..., begun_by: _Optional[str] = ..., rtt_us: _Optional[int] = ..., relay: _Optional[str] = ..., kind: _Optional[str] = ...) -> None: ...

class PingOpen(_message.Message):
    __slots__ = ("node_id", "address", "port", "count", "interval_ms", "size_bytes")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    address: str
    port: int
    count: int
    interval_ms: int
    size_bytes: int
    def __init__(self, node_id: _Optional[str] = ..., address: _Optional[str] = ..., port: _Optional[int] = ..., count: _Optional[int] = ..., interval_ms: _Optional[int] = ..., size_bytes: _Optional[int] = ...) -> None: ...

class Pong(_message.Message):
    __slots__ = ("rtt_us", "lost", "path")
    RTT_US_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    rtt_us: int
    lost: str
    path: NetworkPath
    def __init__(self, rtt_us: _Optional[int] = ..., lost: _Optional[str] = ..., path: _Optional[_Union[NetworkPath, _Mapping]] = ...) -> None: ...

class DiagnoseOpen(_message.Message):
    __slots__ = ("away",)
    AWAY_FIELD_NUMBER: _ClassVar[int]
    away: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, away: _Optional[_Iterable[str]] = ...) -> None: ...

class NetworkFinding(_message.Message):
    __slots__ = ("level", "check", "text", "remedy")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    level: str
    check: str
    text: str
    remedy: str
    def __init__(self, level: _Optional[str] = ..., check: _Optional[str] = ..., text: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...

class UsageOpen(_message.Message):
    __slots__ = ("replica_ids", "interval_ms", "image_volumes", "requests", "processes")
    REPLICA_IDS_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    IMAGE_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    PROCESSES_FIELD_NUMBER: _ClassVar[int]
    replica_ids: _containers.RepeatedScalarFieldContainer[str]
    interval_ms: int
    image_volumes: bool
    requests: bool
    processes: bool
    def __init__(self, replica_ids: _Optional[_Iterable[str]] = ..., interval_ms: _Optional[int] = ..., image_volumes: _Optional[bool] = ..., requests: _Optional[bool] = ..., processes: _Optional[bool] = ...) -> None: ...

class RequestsInFlight(_message.Message):
    __slots__ = ("millis",)
    class MillisEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    MILLIS_FIELD_NUMBER: _ClassVar[int]
    millis: _containers.ScalarMap[str, int]
    def __init__(self, millis: _Optional[_Mapping[str, int]] = ...) -> None: ...

class ContainerUsage(_message.Message):
    __slots__ = ("replica_id", "container", "cpu_millis", "memory_bytes", "pids", "error", "image_volumes", "unwritten_volumes", "processes", "received_bytes", "sent_bytes")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    CPU_MILLIS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    PIDS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    IMAGE_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    UNWRITTEN_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    PROCESSES_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    SENT_BYTES_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    container: str
    cpu_millis: int
    memory_bytes: int
    pids: int
    error: str
    image_volumes: _containers.RepeatedScalarFieldContainer[str]
    unwritten_volumes: _containers.RepeatedScalarFieldContainer[str]
    processes: _containers.RepeatedCompositeFieldContainer[ContainerProcess]
    received_bytes: int
    sent_bytes: int
    def __init__(self, replica_id: _Optional[str] = ..., container: _Optional[str] = ..., cpu_millis: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., pids: _Optional[int] = ..., error: _Optional[str] = ..., image_volumes: _Optional[_Iterable[str]] = ..., unwritten_volumes: _Optional[_Iterable[str]] = ..., processes: _Optional[_Iterable[_Union[ContainerProcess, _Mapping]]] = ..., received_bytes: _Optional[int] = ..., sent_bytes: _Optional[int] = ...) -> None: ...

class ContainerProcess(_message.Message):
    __slots__ = ("pid", "parent_pid", "uid", "started_at_ms", "cpu_ms", "terminal", "command")
    PID_FIELD_NUMBER: _ClassVar[int]
    PARENT_PID_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CPU_MS_FIELD_NUMBER: _ClassVar[int]
    TERMINAL_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    pid: int
    parent_pid: int
    uid: int
    started_at_ms: int
    cpu_ms: int
    terminal: str
    command: str
    def __init__(self, pid: _Optional[int] = ..., parent_pid: _Optional[int] = ..., uid: _Optional[int] = ..., started_at_ms: _Optional[int] = ..., cpu_ms: _Optional[int] = ..., terminal: _Optional[str] = ..., command: _Optional[str] = ...) -> None: ...

class ExecOpen(_message.Message):
    __slots__ = ("replica_id", "container", "command", "tty", "stdin", "size", "options")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    TTY_FIELD_NUMBER: _ClassVar[int]
    STDIN_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    container: str
    command: _containers.RepeatedScalarFieldContainer[str]
    tty: bool
    stdin: bool
    size: TerminalSize
    options: ExecOptions
    def __init__(self, replica_id: _Optional[str] = ..., container: _Optional[str] = ..., command: _Optional[_Iterable[str]] = ..., tty: _Optional[bool] = ..., stdin: _Optional[bool] = ..., size: _Optional[_Union[TerminalSize, _Mapping]] = ..., options: _Optional[_Union[ExecOptions, _Mapping]] = ...) -> None: ...

class ExecOptions(_message.Message):
    __slots__ = ("command", "user", "working_dir", "env", "detach", "entrypoint", "signal")
    class EnvEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    WORKING_DIR_FIELD_NUMBER: _ClassVar[int]
    ENV_FIELD_NUMBER: _ClassVar[int]
    DETACH_FIELD_NUMBER: _ClassVar[int]
    ENTRYPOINT_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    command: _containers.RepeatedScalarFieldContainer[str]
    user: str
    working_dir: str
    env: _containers.ScalarMap[str, str]
    detach: bool
    entrypoint: bool
    signal: int
    def __init__(self, command: _Optional[_Iterable[str]] = ..., user: _Optional[str] = ..., working_dir: _Optional[str] = ..., env: _Optional[_Mapping[str, str]] = ..., detach: _Optional[bool] = ..., entrypoint: _Optional[bool] = ..., signal: _Optional[int] = ...) -> None: ...

class ImportOpen(_message.Message):
    __slots__ = ("reference",)
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    reference: str
    def __init__(self, reference: _Optional[str] = ...) -> None: ...

class ReleaseOpen(_message.Message):
    __slots__ = ("root", "targets", "request_id", "trial_ms")
    ROOT_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TRIAL_MS_FIELD_NUMBER: _ClassVar[int]
    root: bytes
    targets: bytes
    request_id: str
    trial_ms: int
    def __init__(self, root: _Optional[bytes] = ..., targets: _Optional[bytes] = ..., request_id: _Optional[str] = ..., trial_ms: _Optional[int] = ...) -> None: ...

class BundleRange(_message.Message):
    __slots__ = ("name", "offset", "length")
    NAME_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LENGTH_FIELD_NUMBER: _ClassVar[int]
    name: str
    offset: int
    length: int
    def __init__(self, name: _Optional[str] = ..., offset: _Optional[int] = ..., length: _Optional[int] = ...) -> None: ...

class ReadReleaseRequest(_message.Message):
    __slots__ = ("release", "range")
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    RANGE_FIELD_NUMBER: _ClassVar[int]
    release: str
    range: BundleRange
    def __init__(self, release: _Optional[str] = ..., range: _Optional[_Union[BundleRange, _Mapping]] = ...) -> None: ...

class ReadReleaseResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class ListImagesOpen(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DiskOpen(_message.Message):
    __slots__ = ("free_caches",)
    FREE_CACHES_FIELD_NUMBER: _ClassVar[int]
    free_caches: bool
    def __init__(self, free_caches: _Optional[bool] = ...) -> None: ...

class DiskUse(_message.Message):
    __slots__ = ("content", "path", "size_bytes", "cache", "freed_bytes")
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    CACHE_FIELD_NUMBER: _ClassVar[int]
    FREED_BYTES_FIELD_NUMBER: _ClassVar[int]
    content: str
    path: str
    size_bytes: int
    cache: bool
    freed_bytes: int
    def __init__(self, content: _Optional[str] = ..., path: _Optional[str] = ..., size_bytes: _Optional[int] = ..., cache: _Optional[bool] = ..., freed_bytes: _Optional[int] = ...) -> None: ...

class TerminalSize(_message.Message):
    __slots__ = ("columns", "rows")
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    columns: int
    rows: int
    def __init__(self, columns: _Optional[int] = ..., rows: _Optional[int] = ...) -> None: ...

class ChannelRequest(_message.Message):
    __slots__ = ("channel_id", "stdout", "stderr", "log", "end", "ready", "image", "pulling", "data", "data_end", "copied", "idle_ms", "listeners", "client", "usage", "usage_sample", "requests", "received_bytes", "path", "pong", "finding", "wanted", "recovery_listing", "disk_use")
    CHANNEL_ID_FIELD_NUMBER: _ClassVar[int]
    STDOUT_FIELD_NUMBER: _ClassVar[int]
    STDERR_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    PULLING_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    DATA_END_FIELD_NUMBER: _ClassVar[int]
    COPIED_FIELD_NUMBER: _ClassVar[int]
    IDLE_MS_FIELD_NUMBER: _ClassVar[int]
    LISTENERS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    USAGE_FIELD_NUMBER: _ClassVar[int]
    USAGE_SAMPLE_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    PONG_FIELD_NUMBER: _ClassVar[int]
    FINDING_FIELD_NUMBER: _ClassVar[int]
    WANTED_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_LISTING_FIELD_NUMBER: _ClassVar[int]
    DISK_USE_FIELD_NUMBER: _ClassVar[int]
    channel_id: str
    stdout: bytes
    stderr: bytes
    log: LogChunk
    end: ChannelEnd
    ready: ChannelReady
    image: ImageInfo
    pulling: PullProgress
    data: bytes
    data_end: bool
    copied: CopyReport
    idle_ms: int
    listeners: _ingress_backends_pb2.ReplicaListeners
    client: _sleep_pb2.RecentClient
    usage: ContainerUsage
    usage_sample: _usage_pb2.UsageSample
    requests: RequestsInFlight
    received_bytes: int
    path: NetworkPath
    pong: Pong
    finding: NetworkFinding
    wanted: BundleRange
    recovery_listing: _recovery_copy_pb2.RecoveryListing
    disk_use: DiskUse
    def __init__(self, channel_id: _Optional[str] = ..., stdout: _Optional[bytes] = ..., stderr: _Optional[bytes] = ..., log: _Optional[_Union[LogChunk, _Mapping]] = ..., end: _Optional[_Union[ChannelEnd, _Mapping]] = ..., ready: _Optional[_Union[ChannelReady, _Mapping]] = ..., image: _Optional[_Union[ImageInfo, _Mapping]] = ..., pulling: _Optional[_Union[PullProgress, _Mapping]] = ..., data: _Optional[bytes] = ..., data_end: _Optional[bool] = ..., copied: _Optional[_Union[CopyReport, _Mapping]] = ..., idle_ms: _Optional[int] = ..., listeners: _Optional[_Union[_ingress_backends_pb2.ReplicaListeners, _Mapping]] = ..., client: _Optional[_Union[_sleep_pb2.RecentClient, _Mapping]] = ..., usage: _Optional[_Union[ContainerUsage, _Mapping]] = ..., usage_sample: _Optional[_Union[_usage_pb2.UsageSample, _Mapping]] = ..., requests: _Optional[_Union[RequestsInFlight, _Mapping]] = ..., received_bytes: _Optional[int] = ..., path: _Optional[_Union[NetworkPath, _Mapping]] = ..., pong: _Optional[_Union[Pong, _Mapping]] = ..., finding: _Optional[_Union[NetworkFinding, _Mapping]] = ..., wanted: _Optional[_Union[BundleRange, _Mapping]] = ..., recovery_listing: _Optional[_Union[_recovery_copy_pb2.RecoveryListing, _Mapping]] = ..., disk_use: _Optional[_Union[DiskUse, _Mapping]] = ...) -> None: ...

class ChannelResponse(_message.Message):
    __slots__ = ("stdin", "stdin_closed", "resize", "data", "data_end", "signal", "received_bytes")
    STDIN_FIELD_NUMBER: _ClassVar[int]
    STDIN_CLOSED_FIELD_NUMBER: _ClassVar[int]
    RESIZE_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    DATA_END_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    stdin: bytes
    stdin_closed: bool
    resize: TerminalSize
    data: bytes
    data_end: bool
    signal: int
    received_bytes: int
    def __init__(self, stdin: _Optional[bytes] = ..., stdin_closed: _Optional[bool] = ..., resize: _Optional[_Union[TerminalSize, _Mapping]] = ..., data: _Optional[bytes] = ..., data_end: _Optional[bool] = ..., signal: _Optional[int] = ..., received_bytes: _Optional[int] = ...) -> None: ...

class ChannelReady(_message.Message):
    __slots__ = ("log_position", "blob_bytes")
    LOG_POSITION_FIELD_NUMBER: _ClassVar[int]
    BLOB_BYTES_FIELD_NUMBER: _ClassVar[int]
    log_position: int
    blob_bytes: int
    def __init__(self, log_position: _Optional[int] = ..., blob_bytes: _Optional[int] = ...) -> None: ...

class LogChunk(_message.Message):
    __slots__ = ("data", "position", "missed_bytes")
    DATA_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    MISSED_BYTES_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    position: int
    missed_bytes: int
    def __init__(self, data: _Optional[bytes] = ..., position: _Optional[int] = ..., missed_bytes: _Optional[int] = ...) -> None: ...

class ImageInfo(_message.Message):
    __slots__ = ("reference", "digest", "size_bytes", "used_at_ms", "pinned", "from_nodes")
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    PINNED_FIELD_NUMBER: _ClassVar[int]
    FROM_NODES_FIELD_NUMBER: _ClassVar[int]
    reference: str
    digest: str
    size_bytes: int
    used_at_ms: int
    pinned: bool
    from_nodes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, reference: _Optional[str] = ..., digest: _Optional[str] = ..., size_bytes: _Optional[int] = ..., used_at_ms: _Optional[int] = ..., pinned: _Optional[bool] = ..., from_nodes: _Optional[_Iterable[str]] = ...) -> None: ...

class PullImageOpen(_message.Message):
    __slots__ = ("reference", "digest", "pull_secrets", "container", "signatures")
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    PULL_SECRETS_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    SIGNATURES_FIELD_NUMBER: _ClassVar[int]
    reference: str
    digest: str
    pull_secrets: PullSecretNames
    container: _spec_pb2.Container
    signatures: _containers.RepeatedCompositeFieldContainer[_types_pb2.SignatureDemand]
    def __init__(self, reference: _Optional[str] = ..., digest: _Optional[str] = ..., pull_secrets: _Optional[_Union[PullSecretNames, _Mapping]] = ..., container: _Optional[_Union[_spec_pb2.Container, _Mapping]] = ..., signatures: _Optional[_Iterable[_Union[_types_pb2.SignatureDemand, _Mapping]]] = ...) -> None: ...

class ResolveImageOpen(_message.Message):
    __slots__ = ("reference", "cached", "pull_secrets", "check_platform")
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    CACHED_FIELD_NUMBER: _ClassVar[int]
    PULL_SECRETS_FIELD_NUMBER: _ClassVar[int]
    CHECK_PLATFORM_FIELD_NUMBER: _ClassVar[int]
    reference: str
    cached: bool
    pull_secrets: PullSecretNames
    check_platform: PlatformCheck
    def __init__(self, reference: _Optional[str] = ..., cached: _Optional[bool] = ..., pull_secrets: _Optional[_Union[PullSecretNames, _Mapping]] = ..., check_platform: _Optional[_Union[PlatformCheck, _Mapping]] = ...) -> None: ...

class PlatformCheck(_message.Message):
    __slots__ = ("digest",)
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    digest: str
    def __init__(self, digest: _Optional[str] = ...) -> None: ...

class ListHeldImagesRequest(_message.Message):
    __slots__ = ("references",)
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    references: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, references: _Optional[_Iterable[str]] = ...) -> None: ...

class ListHeldImagesResponse(_message.Message):
    __slots__ = ("held",)
    HELD_FIELD_NUMBER: _ClassVar[int]
    held: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, held: _Optional[_Iterable[str]] = ...) -> None: ...

class GetImportedImageRequest(_message.Message):
    __slots__ = ("reference",)
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    reference: str
    def __init__(self, reference: _Optional[str] = ...) -> None: ...

class GetImportedImageResponse(_message.Message):
    __slots__ = ("manifests", "configs", "superseded", "architectures")
    MANIFESTS_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    SUPERSEDED_FIELD_NUMBER: _ClassVar[int]
    ARCHITECTURES_FIELD_NUMBER: _ClassVar[int]
    manifests: _containers.RepeatedScalarFieldContainer[str]
    configs: _containers.RepeatedScalarFieldContainer[str]
    superseded: _containers.RepeatedScalarFieldContainer[str]
    architectures: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, manifests: _Optional[_Iterable[str]] = ..., configs: _Optional[_Iterable[str]] = ..., superseded: _Optional[_Iterable[str]] = ..., architectures: _Optional[_Iterable[str]] = ...) -> None: ...

class PullSecretNames(_message.Message):
    __slots__ = ("namespace", "names")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ...) -> None: ...

class PullProgress(_message.Message):
    __slots__ = ("reason", "message")
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    reason: str
    message: str
    def __init__(self, reason: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class PruneImagesOpen(_message.Message):
    __slots__ = ("unused_for_ms", "references")
    UNUSED_FOR_MS_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    unused_for_ms: int
    references: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, unused_for_ms: _Optional[int] = ..., references: _Optional[_Iterable[str]] = ...) -> None: ...

class ServeBlobOpen(_message.Message):
    __slots__ = ("repository", "digest", "offset")
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    repository: str
    digest: str
    offset: int
    def __init__(self, repository: _Optional[str] = ..., digest: _Optional[str] = ..., offset: _Optional[int] = ...) -> None: ...

class ChannelEnd(_message.Message):
    __slots__ = ("exit_code", "error_code", "error_message", "error_reason", "error_remedy")
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ERROR_REASON_FIELD_NUMBER: _ClassVar[int]
    ERROR_REMEDY_FIELD_NUMBER: _ClassVar[int]
    exit_code: int
    error_code: str
    error_message: str
    error_reason: str
    error_remedy: str
    def __init__(self, exit_code: _Optional[int] = ..., error_code: _Optional[str] = ..., error_message: _Optional[str] = ..., error_reason: _Optional[str] = ..., error_remedy: _Optional[str] = ...) -> None: ...

class RenewCertificateRequest(_message.Message):
    __slots__ = ("csr_der",)
    CSR_DER_FIELD_NUMBER: _ClassVar[int]
    csr_der: bytes
    def __init__(self, csr_der: _Optional[bytes] = ...) -> None: ...

class RenewCertificateResponse(_message.Message):
    __slots__ = ("certificate_chain_pem", "expires_at_ms", "enroll_addresses")
    CERTIFICATE_CHAIN_PEM_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ENROLL_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    certificate_chain_pem: str
    expires_at_ms: int
    enroll_addresses: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, certificate_chain_pem: _Optional[str] = ..., expires_at_ms: _Optional[int] = ..., enroll_addresses: _Optional[_Iterable[str]] = ...) -> None: ...

class GetPullCredentialsRequest(_message.Message):
    __slots__ = ("namespace", "secrets")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    secrets: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., secrets: _Optional[_Iterable[str]] = ...) -> None: ...

class GetPullCredentialsResponse(_message.Message):
    __slots__ = ("credentials",)
    CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    credentials: _containers.RepeatedCompositeFieldContainer[PullCredential]
    def __init__(self, credentials: _Optional[_Iterable[_Union[PullCredential, _Mapping]]] = ...) -> None: ...

class PullCredential(_message.Message):
    __slots__ = ("registry", "username", "password", "identity_token")
    REGISTRY_FIELD_NUMBER: _ClassVar[int]
    USERNAME_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_TOKEN_FIELD_NUMBER: _ClassVar[int]
    registry: str
    username: str
    password: str
    identity_token: str
    def __init__(self, registry: _Optional[str] = ..., username: _Optional[str] = ..., password: _Optional[str] = ..., identity_token: _Optional[str] = ...) -> None: ...

class GetSecretDataRequest(_message.Message):
    __slots__ = ("namespace", "name", "replica_id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    replica_id: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., replica_id: _Optional[str] = ...) -> None: ...

class GetSecretDataResponse(_message.Message):
    __slots__ = ("data", "version", "revision")
    class DataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    DATA_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    data: _containers.ScalarMap[str, bytes]
    version: int
    revision: int
    def __init__(self, data: _Optional[_Mapping[str, bytes]] = ..., version: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class GetSecretRevisionsRequest(_message.Message):
    __slots__ = ("secrets",)
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    secrets: _containers.RepeatedCompositeFieldContainer[GetSecretDataRequest]
    def __init__(self, secrets: _Optional[_Iterable[_Union[GetSecretDataRequest, _Mapping]]] = ...) -> None: ...

class GetSecretRevisionsResponse(_message.Message):
    __slots__ = ("revisions",)
    REVISIONS_FIELD_NUMBER: _ClassVar[int]
    revisions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, revisions: _Optional[_Iterable[int]] = ...) -> None: ...

class FetchBlobRequest(_message.Message):
    __slots__ = ("start", "received_bytes")
    START_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    start: FetchBlobStart
    received_bytes: int
    def __init__(self, start: _Optional[_Union[FetchBlobStart, _Mapping]] = ..., received_bytes: _Optional[int] = ...) -> None: ...

class FetchBlobStart(_message.Message):
    __slots__ = ("image", "digest", "offset", "not_from", "altered_by")
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    NOT_FROM_FIELD_NUMBER: _ClassVar[int]
    ALTERED_BY_FIELD_NUMBER: _ClassVar[int]
    image: str
    digest: str
    offset: int
    not_from: _containers.RepeatedScalarFieldContainer[str]
    altered_by: str
    def __init__(self, image: _Optional[str] = ..., digest: _Optional[str] = ..., offset: _Optional[int] = ..., not_from: _Optional[_Iterable[str]] = ..., altered_by: _Optional[str] = ...) -> None: ...

class FetchBlobResponse(_message.Message):
    __slots__ = ("source", "data", "data_end")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    DATA_END_FIELD_NUMBER: _ClassVar[int]
    source: BlobSource
    data: bytes
    data_end: bool
    def __init__(self, source: _Optional[_Union[BlobSource, _Mapping]] = ..., data: _Optional[bytes] = ..., data_end: _Optional[bool] = ...) -> None: ...

class BlobSource(_message.Message):
    __slots__ = ("node_id", "blob_bytes")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BLOB_BYTES_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    blob_bytes: int
    def __init__(self, node_id: _Optional[str] = ..., blob_bytes: _Optional[int] = ...) -> None: ...

class ReachReplicaRequest(_message.Message):
    __slots__ = ("start", "data", "data_end", "received_bytes")
    START_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    DATA_END_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    start: ReachReplicaStart
    data: bytes
    data_end: bool
    received_bytes: int
    def __init__(self, start: _Optional[_Union[ReachReplicaStart, _Mapping]] = ..., data: _Optional[bytes] = ..., data_end: _Optional[bool] = ..., received_bytes: _Optional[int] = ...) -> None: ...

class ReachReplicaStart(_message.Message):
    __slots__ = ("namespace", "replica_id", "port", "client_replica_id", "service")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    CLIENT_REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    replica_id: str
    port: int
    client_replica_id: str
    service: str
    def __init__(self, namespace: _Optional[str] = ..., replica_id: _Optional[str] = ..., port: _Optional[int] = ..., client_replica_id: _Optional[str] = ..., service: _Optional[str] = ...) -> None: ...

class ReachVolumeCopyRequest(_message.Message):
    __slots__ = ("start", "data", "data_end", "received_bytes")
    START_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    DATA_END_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    start: ReachVolumeCopyStart
    data: bytes
    data_end: bool
    received_bytes: int
    def __init__(self, start: _Optional[_Union[ReachVolumeCopyStart, _Mapping]] = ..., data: _Optional[bytes] = ..., data_end: _Optional[bool] = ..., received_bytes: _Optional[int] = ...) -> None: ...

class ReachVolumeCopyStart(_message.Message):
    __slots__ = ("task_id",)
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    def __init__(self, task_id: _Optional[str] = ...) -> None: ...

class ReachVolumeCopyResponse(_message.Message):
    __slots__ = ("connected", "data", "data_end", "received_bytes")
    CONNECTED_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    DATA_END_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    connected: bool
    data: bytes
    data_end: bool
    received_bytes: int
    def __init__(self, connected: _Optional[bool] = ..., data: _Optional[bytes] = ..., data_end: _Optional[bool] = ..., received_bytes: _Optional[int] = ...) -> None: ...

class VolumeRoundOpen(_message.Message):
    __slots__ = ("volume_uid", "round")
    VOLUME_UID_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    volume_uid: str
    round: int
    def __init__(self, volume_uid: _Optional[str] = ..., round: _Optional[int] = ...) -> None: ...

class ReachReplicaResponse(_message.Message):
    __slots__ = ("connected", "data", "data_end", "received_bytes")
    CONNECTED_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    DATA_END_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    connected: bool
    data: bytes
    data_end: bool
    received_bytes: int
    def __init__(self, connected: _Optional[bool] = ..., data: _Optional[bytes] = ..., data_end: _Optional[bool] = ..., received_bytes: _Optional[int] = ...) -> None: ...

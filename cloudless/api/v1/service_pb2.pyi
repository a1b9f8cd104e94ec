# mypy: ignore-errors
from cloudless.api.v1 import sleep_pb2 as _sleep_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SessionAffinity(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SESSION_AFFINITY_UNSPECIFIED: _ClassVar[SessionAffinity]
    SESSION_AFFINITY_NONE: _ClassVar[SessionAffinity]
    SESSION_AFFINITY_CLIENT_IP: _ClassVar[SessionAffinity]
SESSION_AFFINITY_UNSPECIFIED: SessionAffinity
SESSION_AFFINITY_NONE: SessionAffinity
SESSION_AFFINITY_CLIENT_IP: SessionAffinity

class ServicePort(_message.Message):
    __slots__ = ("name", "port", "target_port", "protocol", "node_port", "auto_node_port", "node_address", "node_only")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    TARGET_PORT_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    NODE_PORT_FIELD_NUMBER: _ClassVar[int]
    AUTO_NODE_PORT_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NODE_ONLY_FIELD_NUMBER: _ClassVar[int]
    name: str
    port: int
    target_port: str
    protocol: _spec_pb2.Protocol
    node_port: int
    auto_node_port: bool
    node_address: str
    node_only: bool
    def __init__(self, name: _Optional[str] = ..., port: _Optional[int] = ..., target_port: _Optional[str] = ..., protocol: _Optional[_Union[_spec_pb2.Protocol, str]] = ..., node_port: _Optional[int] = ..., auto_node_port: _Optional[bool] = ..., node_address: _Optional[str] = ..., node_only: _Optional[bool] = ...) -> None: ...

class ServiceBackend(_message.Message):
    __slots__ = ("workload", "selector", "weight", "addresses")
    class SelectorEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    workload: str
    selector: _containers.ScalarMap[str, str]
    weight: int
    addresses: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, workload: _Optional[str] = ..., selector: _Optional[_Mapping[str, str]] = ..., weight: _Optional[int] = ..., addresses: _Optional[_Iterable[str]] = ...) -> None: ...

class AppNetwork(_message.Message):
    __slots__ = ("name", "aliases", "namespaces", "external", "named")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_FIELD_NUMBER: _ClassVar[int]
    NAMED_FIELD_NUMBER: _ClassVar[int]
    name: str
    aliases: _containers.RepeatedScalarFieldContainer[str]
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    external: bool
    named: bool
    def __init__(self, name: _Optional[str] = ..., aliases: _Optional[_Iterable[str]] = ..., namespaces: _Optional[_Iterable[str]] = ..., external: _Optional[bool] = ..., named: _Optional[bool] = ...) -> None: ...

class ServiceInApp(_message.Message):
    __slots__ = ("aliases", "reserved", "networks")
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    aliases: _containers.RepeatedScalarFieldContainer[str]
    reserved: _containers.RepeatedScalarFieldContainer[str]
    networks: _containers.RepeatedCompositeFieldContainer[AppNetwork]
    def __init__(self, aliases: _Optional[_Iterable[str]] = ..., reserved: _Optional[_Iterable[str]] = ..., networks: _Optional[_Iterable[_Union[AppNetwork, _Mapping]]] = ...) -> None: ...

class ServiceSpec(_message.Message):
    __slots__ = ("selector", "workload", "ports", "session_affinity", "headless", "allow_from", "backends", "prefer_close", "node_selector", "ip_families", "aliases", "all_ports", "publish_not_ready", "external_name", "in_app")
    class SelectorEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class NodeSelectorEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    SESSION_AFFINITY_FIELD_NUMBER: _ClassVar[int]
    HEADLESS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FROM_FIELD_NUMBER: _ClassVar[int]
    BACKENDS_FIELD_NUMBER: _ClassVar[int]
    PREFER_CLOSE_FIELD_NUMBER: _ClassVar[int]
    NODE_SELECTOR_FIELD_NUMBER: _ClassVar[int]
    IP_FAMILIES_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    ALL_PORTS_FIELD_NUMBER: _ClassVar[int]
    PUBLISH_NOT_READY_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_NAME_FIELD_NUMBER: _ClassVar[int]
    IN_APP_FIELD_NUMBER: _ClassVar[int]
    selector: _containers.ScalarMap[str, str]
    workload: str
    ports: _containers.RepeatedCompositeFieldContainer[ServicePort]
    session_affinity: SessionAffinity
    headless: bool
    allow_from: _containers.RepeatedScalarFieldContainer[str]
    backends: _containers.RepeatedCompositeFieldContainer[ServiceBackend]
    prefer_close: bool
    node_selector: _containers.ScalarMap[str, str]
    ip_families: _containers.RepeatedScalarFieldContainer[str]
    aliases: _containers.RepeatedScalarFieldContainer[str]
    all_ports: bool
    publish_not_ready: bool
    external_name: str
    in_app: ServiceInApp
    def __init__(self, selector: _Optional[_Mapping[str, str]] = ..., workload: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[ServicePort, _Mapping]]] = ..., session_affinity: _Optional[_Union[SessionAffinity, str]] = ..., headless: _Optional[bool] = ..., allow_from: _Optional[_Iterable[str]] = ..., backends: _Optional[_Iterable[_Union[ServiceBackend, _Mapping]]] = ..., prefer_close: _Optional[bool] = ..., node_selector: _Optional[_Mapping[str, str]] = ..., ip_families: _Optional[_Iterable[str]] = ..., aliases: _Optional[_Iterable[str]] = ..., all_ports: _Optional[bool] = ..., publish_not_ready: _Optional[bool] = ..., external_name: _Optional[str] = ..., in_app: _Optional[_Union[ServiceInApp, _Mapping]] = ...) -> None: ...

class ServiceEndpoint(_message.Message):
    __slots__ = ("replica_id", "node_id", "zone", "address", "ports", "backend", "hostname", "not_ready", "relayed")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    BACKEND_FIELD_NUMBER: _ClassVar[int]
    HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    NOT_READY_FIELD_NUMBER: _ClassVar[int]
    RELAYED_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    node_id: str
    zone: str
    address: str
    ports: _containers.RepeatedScalarFieldContainer[int]
    backend: int
    hostname: str
    not_ready: bool
    relayed: bool
    def __init__(self, replica_id: _Optional[str] = ..., node_id: _Optional[str] = ..., zone: _Optional[str] = ..., address: _Optional[str] = ..., ports: _Optional[_Iterable[int]] = ..., backend: _Optional[int] = ..., hostname: _Optional[str] = ..., not_ready: _Optional[bool] = ..., relayed: _Optional[bool] = ...) -> None: ...

class Service(_message.Message):
    __slots__ = ("metadata", "spec", "virtual_ip", "revision", "created_at_ms", "updated_at_ms", "endpoints", "node_ports", "entrances", "publication", "obstacles")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    VIRTUAL_IP_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    NODE_PORTS_FIELD_NUMBER: _ClassVar[int]
    ENTRANCES_FIELD_NUMBER: _ClassVar[int]
    PUBLICATION_FIELD_NUMBER: _ClassVar[int]
    OBSTACLES_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: ServiceSpec
    virtual_ip: str
    revision: int
    created_at_ms: int
    updated_at_ms: int
    endpoints: _containers.RepeatedCompositeFieldContainer[ServiceEndpoint]
    node_ports: _containers.RepeatedScalarFieldContainer[int]
    entrances: _containers.RepeatedScalarFieldContainer[str]
    publication: Publication
    obstacles: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[ServiceSpec, _Mapping]] = ..., virtual_ip: _Optional[str] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., endpoints: _Optional[_Iterable[_Union[ServiceEndpoint, _Mapping]]] = ..., node_ports: _Optional[_Iterable[int]] = ..., entrances: _Optional[_Iterable[str]] = ..., publication: _Optional[_Union[Publication, _Mapping]] = ..., obstacles: _Optional[_Iterable[str]] = ...) -> None: ...

class Publication(_message.Message):
    __slots__ = ("nodes",)
    NODES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[ServiceNode]
    def __init__(self, nodes: _Optional[_Iterable[_Union[ServiceNode, _Mapping]]] = ...) -> None: ...

class ServiceNode(_message.Message):
    __slots__ = ("node_id", "pending", "closed", "absent")
    class ClosedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: str
        def __init__(self, key: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    ABSENT_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    pending: bool
    closed: _containers.ScalarMap[int, str]
    absent: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, node_id: _Optional[str] = ..., pending: _Optional[bool] = ..., closed: _Optional[_Mapping[int, str]] = ..., absent: _Optional[_Iterable[int]] = ...) -> None: ...

class NodePortReport(_message.Message):
    __slots__ = ("host", "ports")
    class PortsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    host: str
    ports: _containers.ScalarMap[str, str]
    def __init__(self, host: _Optional[str] = ..., ports: _Optional[_Mapping[str, str]] = ...) -> None: ...

class NodePorts(_message.Message):
    __slots__ = ("metadata", "host", "ports", "enrolled_at_ms", "revision")
    class PortsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    ENROLLED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    host: str
    ports: _containers.ScalarMap[str, str]
    enrolled_at_ms: int
    revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., host: _Optional[str] = ..., ports: _Optional[_Mapping[str, str]] = ..., enrolled_at_ms: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class ReportNodePorts(_message.Message):
    __slots__ = ("node_id", "host", "ports")
    class PortsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    host: str
    ports: _containers.ScalarMap[str, str]
    def __init__(self, node_id: _Optional[str] = ..., host: _Optional[str] = ..., ports: _Optional[_Mapping[str, str]] = ...) -> None: ...

class CatalogueService(_message.Message):
    __slots__ = ("namespace", "name", "virtual_ip", "ports", "session_affinity", "endpoints", "allow_from", "weights", "prefer_close", "entrances", "ip_families", "aliases", "all_ports", "publish_not_ready", "external_name", "bound_node_ports", "app", "compose_project", "compose_service", "in_app", "sleep")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VIRTUAL_IP_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    SESSION_AFFINITY_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FROM_FIELD_NUMBER: _ClassVar[int]
    WEIGHTS_FIELD_NUMBER: _ClassVar[int]
    PREFER_CLOSE_FIELD_NUMBER: _ClassVar[int]
    ENTRANCES_FIELD_NUMBER: _ClassVar[int]
    IP_FAMILIES_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    ALL_PORTS_FIELD_NUMBER: _ClassVar[int]
    PUBLISH_NOT_READY_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_NAME_FIELD_NUMBER: _ClassVar[int]
    BOUND_NODE_PORTS_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    COMPOSE_PROJECT_FIELD_NUMBER: _ClassVar[int]
    COMPOSE_SERVICE_FIELD_NUMBER: _ClassVar[int]
    IN_APP_FIELD_NUMBER: _ClassVar[int]
    SLEEP_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    virtual_ip: str
    ports: _containers.RepeatedCompositeFieldContainer[ServicePort]
    session_affinity: SessionAffinity
    endpoints: _containers.RepeatedCompositeFieldContainer[ServiceEndpoint]
    allow_from: _containers.RepeatedScalarFieldContainer[str]
    weights: _containers.RepeatedScalarFieldContainer[int]
    prefer_close: bool
    entrances: _containers.RepeatedScalarFieldContainer[str]
    ip_families: _containers.RepeatedScalarFieldContainer[str]
    aliases: _containers.RepeatedScalarFieldContainer[str]
    all_ports: bool
    publish_not_ready: bool
    external_name: str
    bound_node_ports: _containers.RepeatedScalarFieldContainer[int]
    app: str
    compose_project: str
    compose_service: str
    in_app: ServiceInApp
    sleep: _sleep_pb2.ServiceSleep
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., virtual_ip: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[ServicePort, _Mapping]]] = ..., session_affinity: _Optional[_Union[SessionAffinity, str]] = ..., endpoints: _Optional[_Iterable[_Union[ServiceEndpoint, _Mapping]]] = ..., allow_from: _Optional[_Iterable[str]] = ..., weights: _Optional[_Iterable[int]] = ..., prefer_close: _Optional[bool] = ..., entrances: _Optional[_Iterable[str]] = ..., ip_families: _Optional[_Iterable[str]] = ..., aliases: _Optional[_Iterable[str]] = ..., all_ports: _Optional[bool] = ..., publish_not_ready: _Optional[bool] = ..., external_name: _Optional[str] = ..., bound_node_ports: _Optional[_Iterable[int]] = ..., app: _Optional[str] = ..., compose_project: _Optional[str] = ..., compose_service: _Optional[str] = ..., in_app: _Optional[_Union[ServiceInApp, _Mapping]] = ..., sleep: _Optional[_Union[_sleep_pb2.ServiceSleep, _Mapping]] = ...) -> None: ...

class CatalogueReplica(_message.Message):
    __slots__ = ("id", "namespace", "address", "labels", "ports", "app", "compose_service", "static_addresses")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class StaticAddressesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    COMPOSE_SERVICE_FIELD_NUMBER: _ClassVar[int]
    STATIC_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    id: str
    namespace: str
    address: str
    labels: _containers.ScalarMap[str, str]
    ports: _containers.RepeatedCompositeFieldContainer[_spec_pb2.ContainerPort]
    app: str
    compose_service: str
    static_addresses: _containers.ScalarMap[str, str]
    def __init__(self, id: _Optional[str] = ..., namespace: _Optional[str] = ..., address: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., ports: _Optional[_Iterable[_Union[_spec_pb2.ContainerPort, _Mapping]]] = ..., app: _Optional[str] = ..., compose_service: _Optional[str] = ..., static_addresses: _Optional[_Mapping[str, str]] = ...) -> None: ...

class CatalogueNode(_message.Message):
    __slots__ = ("node_id", "subnets", "replicas", "region", "zone", "members")
    class ReplicasEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SUBNETS_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    subnets: _containers.RepeatedScalarFieldContainer[str]
    replicas: _containers.ScalarMap[str, str]
    region: str
    zone: str
    members: _containers.RepeatedCompositeFieldContainer[CatalogueReplica]
    def __init__(self, node_id: _Optional[str] = ..., subnets: _Optional[_Iterable[str]] = ..., replicas: _Optional[_Mapping[str, str]] = ..., region: _Optional[str] = ..., zone: _Optional[str] = ..., members: _Optional[_Iterable[_Union[CatalogueReplica, _Mapping]]] = ...) -> None: ...

class NetworkPolicyPeer(_message.Message):
    __slots__ = ("replicas", "namespaces", "cidr", "except_cidrs")
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    CIDR_FIELD_NUMBER: _ClassVar[int]
    EXCEPT_CIDRS_FIELD_NUMBER: _ClassVar[int]
    replicas: _spec_pb2.LabelSelector
    namespaces: _spec_pb2.LabelSelector
    cidr: str
    except_cidrs: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, replicas: _Optional[_Union[_spec_pb2.LabelSelector, _Mapping]] = ..., namespaces: _Optional[_Union[_spec_pb2.LabelSelector, _Mapping]] = ..., cidr: _Optional[str] = ..., except_cidrs: _Optional[_Iterable[str]] = ...) -> None: ...

class NetworkPolicyPort(_message.Message):
    __slots__ = ("protocol", "port", "end_port")
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    END_PORT_FIELD_NUMBER: _ClassVar[int]
    protocol: _spec_pb2.Protocol
    port: str
    end_port: int
    def __init__(self, protocol: _Optional[_Union[_spec_pb2.Protocol, str]] = ..., port: _Optional[str] = ..., end_port: _Optional[int] = ...) -> None: ...

class NetworkPolicyRule(_message.Message):
    __slots__ = ("peers", "ports")
    PEERS_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    peers: _containers.RepeatedCompositeFieldContainer[NetworkPolicyPeer]
    ports: _containers.RepeatedCompositeFieldContainer[NetworkPolicyPort]
    def __init__(self, peers: _Optional[_Iterable[_Union[NetworkPolicyPeer, _Mapping]]] = ..., ports: _Optional[_Iterable[_Union[NetworkPolicyPort, _Mapping]]] = ...) -> None: ...

class NetworkPolicyRules(_message.Message):
    __slots__ = ("allow",)
    ALLOW_FIELD_NUMBER: _ClassVar[int]
    allow: _containers.RepeatedCompositeFieldContainer[NetworkPolicyRule]
    def __init__(self, allow: _Optional[_Iterable[_Union[NetworkPolicyRule, _Mapping]]] = ...) -> None: ...

class NetworkPolicySpec(_message.Message):
    __slots__ = ("selector", "ingress", "egress")
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    EGRESS_FIELD_NUMBER: _ClassVar[int]
    selector: _spec_pb2.LabelSelector
    ingress: NetworkPolicyRules
    egress: NetworkPolicyRules
    def __init__(self, selector: _Optional[_Union[_spec_pb2.LabelSelector, _Mapping]] = ..., ingress: _Optional[_Union[NetworkPolicyRules, _Mapping]] = ..., egress: _Optional[_Union[NetworkPolicyRules, _Mapping]] = ...) -> None: ...

class CataloguePolicy(_message.Message):
    __slots__ = ("namespace", "name", "spec")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    spec: NetworkPolicySpec
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., spec: _Optional[_Union[NetworkPolicySpec, _Mapping]] = ...) -> None: ...

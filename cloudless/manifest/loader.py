"""The YAML loader under the name that manifests import it by. It is shared with settings: see `cloudless.yamlfile`."""

from cloudless.yamlfile.loader import (
    BYTES_MAX,
    DEPTH_MAX,
    EXPANDED_BYTES_MAX,
    KEY_LENGTH_MAX,
    NODES_MAX,
    PROBLEMS_MAX,
    Mapping,
    Node,
    Scalar,
    Sequence,
    load,
    plain_kind,
    utf8_length,
)

__all__ = [
    "BYTES_MAX",
    "DEPTH_MAX",
    "EXPANDED_BYTES_MAX",
    "KEY_LENGTH_MAX",
    "NODES_MAX",
    "PROBLEMS_MAX",
    "Mapping",
    "Node",
    "Scalar",
    "Sequence",
    "load",
    "plain_kind",
    "utf8_length",
]

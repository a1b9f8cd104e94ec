"""Re-exports the YAML loader from `cloudless.yamlfile`, which configuration files use too."""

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

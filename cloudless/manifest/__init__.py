"""Parses and encodes manifests.

`parse` has three steps: `yamlfile` turns YAML or JSON into a tree with line and column numbers; `decode` turns the tree
into domain objects, using the fields that `schema` derives from the dataclasses; and the kind's document class
validates them. Each step collects `Problem`s instead of raising. `encode` is the inverse, for `get -o yaml`.

Kinds are found through `cloudless.resources`, which does not import this package.
"""

from typing import TYPE_CHECKING

from cloudless.manifest.documents import Manifest, NamespaceManifest, NodeManifest, Parsed
from cloudless.manifest.parse import Source, parse
from cloudless.yamlfile.problem import Problem

if TYPE_CHECKING:
    from cloudless.manifest.documents import PolicyManifest, SecretManifest, ServiceManifest
else:
    from cloudless.manifest.documents import __getattr__  # noqa: F401 (imports those three on first use)

__all__ = [
    "Manifest",
    "NamespaceManifest",
    "NodeManifest",
    "Parsed",
    "PolicyManifest",
    "Problem",
    "SecretManifest",
    "ServiceManifest",
    "Source",
    "parse",
]

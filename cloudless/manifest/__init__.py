"""Parses and encodes manifests.

`parse` has three steps: `yamlfile` turns YAML or JSON into a tree with line and column numbers; `decode` turns the tree
into domain objects, using the fields that `schema` derives from the dataclasses; and the kind's document class
validates them. Each step collects `FileProblem`s instead of raising. `encode` is the inverse, for `get -o yaml`.

Kinds are found through `cloudless.resources`, which does not import this package.
"""

from cloudless.manifest.documents import Manifest, NamespaceManifest, NodeManifest, Parsed
from cloudless.manifest.parse import Source, parse
from cloudless.yamlfile.problem import FileProblem

__all__ = [
    "FileProblem",
    "Manifest",
    "NamespaceManifest",
    "NodeManifest",
    "Parsed",
    "Source",
    "parse",
]

"""Collects the description of every manifest field, for `cloudlessctl explain` and the manifest reference.

A workload's fields are declared in `cloudless.core.declarations`, and those of other kinds in their `spec_docs`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.core.declarations import WORKLOAD_FIELDS
from cloudless.core.fields import Declarations
from cloudless.core.model import Taint
from cloudless.core.node_spec import NodeSpec
from cloudless.manifest.documents import CLASSES

DECLARED: Final[Declarations] = {
    **WORKLOAD_FIELDS,
    **{cls: docs for document in CLASSES.values() for cls, docs in document.spec_docs.items()},
    NodeSpec: {
        "taints": ("Taints, which repel replicas that do not tolerate them. Taints not listed here are unchanged.")
    },
    Taint: {
        "key": "Name of the taint.",
        "value": "Value of the taint, which a toleration may match.",
        "effect": (
            "NoSchedule blocks new replicas, NoExecute also evicts running ones, and PreferNoSchedule lowers the "
            "node's score."
        ),
    },
}
DOCS: Final[Mapping[type, Mapping[str, str]]] = {
    cls: {name: field if isinstance(field, str) else field.description for name, field in fields.items()}
    for cls, fields in DECLARED.items()
}

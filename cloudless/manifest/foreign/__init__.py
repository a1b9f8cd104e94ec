"""Converts Kubernetes manifests and Compose files into native manifests.

Each document becomes trees of native kinds whose nodes keep their line numbers, so decoding, validation and error
messages work as for native manifests. A field that cannot be converted is reported by name, never ignored.

    reading       shared helpers that read a source mapping and build a native one
    kubernetes    Kubernetes kinds and ConfigMap inlining; `workloads` has the workload kinds
    pods          pod templates
    containers    containers: environment, probes and security context
    compose       Compose services; also `compose_networks`, `compose_ports`, `compose_volumes` and `deploying`

May import: `core` and `manifest`.
"""

from __future__ import annotations

from cloudless.manifest.foreign import compose, kubernetes
from cloudless.manifest.foreign.reading import ExpansionExceeded, Translation
from cloudless.manifest.loader import Mapping, Node
from cloudless.manifest.problem import Problem

Files = list[tuple[str, list[Node], list[Problem]]]  # names, documents, and what is wrong with them


def translated(files: Files, namespace: str, warnings: list[Problem] | None = None) -> Files:
    """The same files as native manifests. `namespace` is that of documents which state none. Adds to `warnings`."""
    files = [(name, [*kubernetes.documents(roots)], problems) for name, roots, problems in files]
    configs = kubernetes.config_maps([(name, root) for name, roots, _ in files for root in roots], namespace)
    made: Files = []
    for name, roots, problems in files:
        translation, here = Translation(name), list[Node]()
        try:
            for root in roots:
                if isinstance(root, Mapping) and compose.is_one(root):
                    here += compose.translate(translation, root)
                elif isinstance(root, Mapping) and kubernetes.is_one(root):
                    here += kubernetes.translate(translation, root, configs, namespace)
                else:
                    here.append(root)
        except ExpansionExceeded as exceeded:
            return [(name, [], [*problems, exceeded.problem])]
        if warnings is not None:
            warnings += sorted(translation.warnings)
        made.append((name, here, problems + translation.problems))
    for key in sorted(configs.data.keys() - configs.used):
        file, line, column = configs.places[key]
        problem = Problem(
            file, line, column, "", f"no workload in these files uses the ConfigMap {key[1][:60]!r}",
            "apply it together with the workloads that use it; it is inlined into them",
        )  # fmt: skip
        next(problems for name, _, problems in made if name == file).append(problem)
    return made

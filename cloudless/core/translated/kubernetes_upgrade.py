"""Recognises a workload from the first Kubernetes translation whose object has not changed since.

That translation gave the same object another spec: ConfigMaps inlined, $(NAME) substituted, and default limits and file
modes. Replacing the replicas only for that would erase their emptyDir volumes, and run a finished Job again.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.rules.job import RUN_TYPES
from cloudless.core.spec import (
    Completion,
    Container,
    EnvVar,
    EphemeralVolume,
    Metadata,
    Rollout,
    SecretVolume,
    Volume,
    WorkloadSpec,
    WorkloadType,
)
from cloudless.core.translated.config_digest import CONFIG_DIGEST, FILE, KUBERNETES_KIND, VARIABLE, config_digest

_REFERENCE: Final = re.compile(r"\$\$|\$\(([^()]{0,256})\)")
_FIELDS: Final[Mapping[str, str]] = {
    "metadata.name": "$(CLOUDLESS_REPLICA)",
    "metadata.namespace": "$(CLOUDLESS_NAMESPACE)",
    "spec.nodeName": "$(CLOUDLESS_NODE)",
}
_FILE_MODE: Final = 0o644
_DIRECTORY_MODE: Final = 0o777

Consumed = dict[tuple[str, str, str], str]


def with_stored_digest(filled: WorkloadSpec, stored: WorkloadSpec) -> WorkloadSpec:
    """Returns `filled` with the stored config digest if it has none. A workload that is applied without its ConfigMaps
    has no digest, which is no reason to replace its replicas."""
    digest = stored.replica_annotations.get(CONFIG_DIGEST)
    if digest is None or CONFIG_DIGEST in filled.replica_annotations:
        return filled
    return replace(filled, replica_annotations={**filled.replica_annotations, CONFIG_DIGEST: digest})


def as_first_translated(
    metadata: Metadata, filled: WorkloadSpec, stored: WorkloadSpec, stored_metadata: Metadata
) -> WorkloadSpec | None:
    """Returns `stored`, with the settings of `filled` that change in place, if both describe the same object; else
    None.

    The first translation misread objects with `$$`, a file mode, or labels that their Pods lack. Those objects never
    match.
    """
    if stored.replica_annotations or any(container.substitution for container in stored.containers):
        return None
    annotations = {
        key: text for key, text in filled.replica_annotations.items() if key not in (KUBERNETES_KIND, CONFIG_DIGEST)
    }
    if not annotations.items() <= stored_metadata.annotations.items():
        return None
    if filled.type not in RUN_TYPES and filled.replica_labels != metadata.labels:
        return None
    if len(filled.containers) != len(stored.containers) or len(filled.volumes) != len(stored.volumes):
        return None
    consumed: Consumed = {}
    earlier = replace(
        filled,
        containers=tuple(
            _container(*pair, consumed) for pair in zip(filled.containers, stored.containers, strict=True)
        ),
        volumes=tuple(_volume(*pair, consumed) for pair in zip(filled.volumes, stored.volumes, strict=True)),
        rollout=_rollout(filled, stored.rollout),
        completion=_completion(filled.completion, stored.completion),
        replica_labels={},
        replica_annotations={},
    )
    kept = replace(
        stored,
        replicas=filled.replicas,
        rollout=earlier.rollout,
        disruption=filled.disruption,
        schedule=filled.schedule,
        completion=earlier.completion,
    )
    has_same_config = config_digest(consumed) == filled.replica_annotations.get(CONFIG_DIGEST, "")
    return kept if has_same_config and defaults.spec_of(earlier) == kept else None


def _rollout(filled: WorkloadSpec, stored: Rollout) -> Rollout:
    """Returns the rollout as first translated. That translation did not fill in Kubernetes' default bounds."""
    rollout, replicas = filled.rollout, filled.replicas
    unstated = (0, 1) if filled.type is WorkloadType.SYSTEM else (-(-replicas // 4), replicas // 4)
    if (rollout.max_surge, rollout.max_unavailable) == unstated and (stored.max_surge, stored.max_unavailable) == (
        1,
        0,
    ):
        return replace(rollout, max_surge=1, max_unavailable=0)
    return rollout


def _completion(filled: Completion | None, stored: Completion | None) -> Completion | None:
    """Returns the completion as first translated: a Job without completions got one, instead of one per parallel
    Pod."""
    is_work_queue = filled is not None and filled.completions == filled.parallelism
    return stored if filled and is_work_queue and replace(filled, completions=1) == stored else filled


def _volume(volume: Volume, stored: Volume, consumed: Consumed) -> Volume:
    """Returns the volume as first translated, and records the ConfigMap files that were inlined in `consumed`."""
    config, secret, directory = volume.config_map, volume.secret, volume.ephemeral
    if config is not None and stored.config is not None:
        if config.default_mode != _FILE_MODE or any(item.mode not in (0, _FILE_MODE) for item in config.items):
            return volume
        consumed.update({(FILE, volume.name, path): text for path, text in stored.config.files.items()})
        return Volume(volume.name, config=stored.config)
    if volume.config is not None and volume.config.default_mode == _FILE_MODE:  # the HTTP gateway still inlines
        return replace(volume, config=replace(volume.config, default_mode=0))
    if secret is not None and secret == SecretVolume(secret.name, default_mode=_FILE_MODE):
        return replace(volume, secret=SecretVolume(secret.name))
    if directory is not None and directory == EphemeralVolume(directory.size_limit_bytes, mode=_DIRECTORY_MODE):
        return replace(volume, ephemeral=EphemeralVolume(directory.size_limit_bytes))
    return volume


def _container(container: Container, stored: Container, consumed: Consumed) -> Container:
    """Returns the container as first translated, and records its ConfigMap variables in `consumed`. If that translation
    was wrong, returns it unchanged, unlike `stored`."""
    before = {var.name: var for var in stored.env}
    own = {var.name: var for var in container.env if not (var.value_from and var.value_from.config_map_key_ref)}
    known = {name: var.value for name, var in before.items() if name not in own and var.value_from is None}
    from_config = dict(known)
    if any(source.secret_ref for source in container.env_from) or before.keys() != own.keys() | known.keys():
        return container
    for name, variable in own.items():
        if not _is_same_variable(variable, before[name], known):
            return container
        if before[name].value_from is None:
            known[name] = before[name].value
    for words, stored_words in ((container.command, stored.command), (container.args, stored.args)):
        pairs = zip(words, stored_words, strict=False)
        if len(words) != len(stored_words) or not all(_expands_to(*pair, known) for pair in pairs):
            return container
    consumed.update({(VARIABLE, container.name, name): value for name, value in from_config.items()})
    return replace(
        container,
        env=stored.env,
        env_from=(),
        command=stored.command,
        args=stored.args,
        substitution=None,
        resources=replace(container.resources, unlimited=False),
    )


def _is_same_variable(variable: EnvVar, stored: EnvVar, known: Mapping[str, str]) -> bool:
    """Returns whether the variable equals the stored one as the first translation would have written it."""
    if variable.value_from is None:
        return stored.value_from is None and _expands_to(variable.value, stored.value, known)
    if variable.value_from.field_ref is not None:
        return stored.value == _FIELDS.get(variable.value_from.field_ref.field_path)
    return variable == stored


def _expands_to(text: str, wanted: str, known: Mapping[str, str]) -> bool:
    """Returns whether Kubernetes would expand `text` to `wanted`. The expansion is not built, because it can be
    huge."""
    read = matched = 0
    for reference in _REFERENCE.finditer(text):
        for part in (
            text[read : reference.start()],
            "$" if reference[1] is None else known.get(reference[1], reference[0]),
        ):
            if not wanted.startswith(part, matched):
                return False
            matched += len(part)
        read = reference.end()
    return wanted[matched:] == text[read:]

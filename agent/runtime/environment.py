"""Resolves a container's variables, arguments and subPaths for one start. Pure, and the same for every runtime.

Values that contain a secret are returned separately from the container, which a runtime may write to disk.
"""

from collections import ChainMap
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from cloudless.agent.runtime import sources, variables
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.containers.downward import ReplicaFacts, field_value, resource_value
from cloudless.core.replacing import replace
from cloudless.core.rules.file import is_key, relative_path_problem
from cloudless.core.spec import Container, EnvVar, Substitution, ValueSource, VolumeMount
from cloudless.errors import FailedPrecondition


@dataclass(frozen=True, slots=True)
class Resolved:
    """Holds a resolved container and, separately, its secret values. `container` has final values and no references,
    except that command and args words that refer to a secret are left unexpanded. In that case `secret_arguments` has
    all the expanded words; otherwise it is empty."""

    container: Container
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)
    secret_arguments: tuple[str, ...] = field(default=(), repr=False)


@dataclass(frozen=True, slots=True)
class _Definition:
    name: str
    value: str
    is_secret: bool = False
    is_literal: bool = False  # written in the manifest, so it may contain references


def secret_values(namespace: str, container: Container, data: Mapping[str, Mapping[str, bytes]]) -> dict[str, bytes]:
    """Returns the values that the container takes from secrets, keyed by a relative storage path for `resolve`. `data`
    has each secret of its environment; a missing optional secret is empty. Raises FailedPrecondition
    (SecretKeyMissing), and the errors of `variables.check_secrets`."""
    stored, final = {}, {}
    for index, source in enumerate(container.env_from):
        for key, value in data[source.secret_ref.name].items() if source.secret_ref is not None else ():
            stored[f"=envFrom/{index}/{key}"] = final[source.prefix + key] = value
    for index, variable in enumerate(container.env):
        reference = variable.value_from.secret_key_ref if variable.value_from is not None else None
        if reference is None:
            final.pop(variable.name, None)
            continue
        values, name = data[reference.name], f"secret {namespace}/{reference.name}"
        found = sources.selected(
            values, [reference.key], optional=reference.optional, source=name, reason="SecretKeyMissing"
        )
        for value in found.values():
            stored[_slot(container, index)] = final[variable.name] = value
    variables.check_secrets(final)  # before they are stored, so that correcting the secret lets the replica start
    return stored


def identity(sandbox: Sandbox, *, node_name: str) -> dict[str, str]:
    """Returns the variables that name a replica, on every runtime."""
    return {
        "CLOUDLESS_REPLICA": sandbox.replica_id,
        "CLOUDLESS_WORKLOAD": sandbox.workload,
        "CLOUDLESS_NAMESPACE": sandbox.namespace,
        **({"CLOUDLESS_NODE": node_name} if node_name else {}),
    }


def resolve(
    sandbox: Sandbox,
    container: Container,
    *,
    facts: ReplicaFacts,
    known: Mapping[str, str],
    secrets: Mapping[str, bytes],
) -> Resolved:
    """Resolves a container's variables, arguments and subPaths. `known`: the fabric's own variables. `secrets`: as
    `secret_values` returned them. Raises FailedPrecondition for a missing config map or a bad subPathExpr, and
    InvalidArgument (BadEnvironment, EnvironmentTooLarge)."""
    known = {**variables.NO_PROXY, **known}
    definitions = list(_definitions(sandbox, container, facts, secrets))
    if container.substitution is None:
        definitions = _expanded_by_default(definitions, known)
    values: dict[str, str] = {}
    scope = ChainMap(values, known)
    hidden: set[str] = set()
    total_bytes = 0
    for definition in definitions:
        value, is_secret = definition.value, definition.is_secret
        if definition.is_literal and container.substitution is Substitution.KUBERNETES:
            value, used = variables.expand(value, scope, what=f"environment variable {definition.name}")
            is_secret = not hidden.isdisjoint(used)
        if definition.name in values:
            total_bytes -= variables.counted(definition.name, values[definition.name], total_bytes=0)
        total_bytes = variables.counted(definition.name, value, total_bytes=total_bytes)
        values[definition.name] = value
        (hidden.add if is_secret else hidden.discard)(definition.name)
    secret = {name: value for name, value in values.items() if name in hidden}
    variables.check_secrets({name: value.encode(errors="surrogateescape") for name, value in secret.items()})
    resolved = replace(
        container,
        env=tuple(EnvVar(name, value) for name, value in values.items() if name not in hidden),
        env_from=(),
        substitution=Substitution.NONE,
        volume_mounts=tuple(_mount(mount, scope, hidden) for mount in container.volume_mounts),
    )
    if container.substitution is not Substitution.KUBERNETES:
        return Resolved(resolved, secret)
    written = (*container.process, *container.command, *container.args)
    whole, names = variables.expand_arguments(written, scope, what="the command")
    shown = tuple(new if hidden.isdisjoint(used) else old for old, new, used in zip(written, whole, names, strict=True))
    first, second = len(container.process), len(container.process) + len(container.command)
    resolved = replace(resolved, process=shown[:first], command=shown[first:second], args=shown[second:])
    return Resolved(resolved, secret, () if shown == tuple(whole) else tuple(whole))


def _slot(container: Container, index: int) -> str:
    """Returns the storage key of a variable. A name that is a unique file name is its own key, for compatibility with
    replicas that an earlier agent started."""
    name = container.env[index].name
    return name if is_key(name) and container.substitution is not Substitution.KUBERNETES else f"=env/{index}"


def _definitions(
    sandbox: Sandbox, container: Container, facts: ReplicaFacts, secrets: Mapping[str, bytes]
) -> Iterator[_Definition]:
    """Yields the variable definitions, in order; later definitions override earlier ones."""
    texts = {slot: value.decode(errors="surrogateescape") for slot, value in sorted(secrets.items())}
    verbatim = frozenset(sandbox.spec.step.verbatim if sandbox.spec.step else ())  # values of a workflow's run
    for index, source in enumerate(container.env_from):
        if source.config_map_ref is not None:
            data = sources.config_map_text(sandbox, source.config_map_ref)
            yield from (_Definition(source.prefix + key, data[key]) for key in sorted(data))
        for slot, text in texts.items():
            if (key := slot.removeprefix(f"=envFrom/{index}/")) != slot:
                yield _Definition(source.prefix + key, text, is_secret=True)
    for index, variable in enumerate(container.env):
        if (origin := variable.value_from) is None:
            is_literal = f"{container.name}/{variable.name}" not in verbatim
            yield _Definition(variable.name, variable.value, is_literal=is_literal)
        elif origin.secret_key_ref is not None:
            if (slot := _slot(container, index)) in texts:
                yield _Definition(variable.name, texts[slot], is_secret=True)
        elif (value := _value(origin, sandbox, container, facts)) is not None:
            yield _Definition(variable.name, value)


def _value(source: ValueSource, sandbox: Sandbox, container: Container, facts: ReplicaFacts) -> str | None:
    """Returns the value of a config map, field or resource reference; None if there is none."""
    if source.config_map_key_ref is not None:
        return sources.config_map_value(sandbox, source.config_map_key_ref)
    if source.field_ref is not None:
        return field_value(source.field_ref, facts)
    if source.resource_field_ref is not None:
        return resource_value(source.resource_field_ref, facts, container=container.name)
    return None


def _expanded_by_default(definitions: list[_Definition], known: Mapping[str, str]) -> list[_Definition]:
    """Expands the definitions of a container without `substitution`: a value may refer to the fabric's variables and to
    secrets, in any order."""
    last = {entry.name: entry for entry in definitions}
    literals = [EnvVar(entry.name, entry.value) for entry in last.values() if entry.is_literal]
    shown, hidden = variables.apart(
        literals, {entry.name: entry.value for entry in last.values() if entry.is_secret}, known
    )
    expanded = variables.values(shown, known) | hidden
    return [_Definition(name, expanded.get(name, entry.value), name in hidden) for name, entry in last.items()]


def _mount(mount: VolumeMount, scope: Mapping[str, str], hidden: set[str]) -> VolumeMount:
    """Returns the mount with its `subPathExpr` expanded into `subPath`. Raises FailedPrecondition (BadSubPath)."""
    if not mount.sub_path_expr:
        return mount
    what = f"the subPathExpr of the mount at {mount.mount_path}"
    path, used = variables.expand(mount.sub_path_expr, scope, what=what)
    if secret := sorted(used & hidden):
        problem = f"refers to the secret variable {secret[0]}, which must not become a file name"
    elif unset := sorted(name for name in used if not scope.get(name)):
        problem = f"refers to the variable {unset[0][:80]}, which is unset or empty"
    elif fault := relative_path_problem(path):
        problem = f"gives {path[:80]!r}, which {fault}"
    else:
        return replace(mount, sub_path=path, sub_path_expr="")
    raise FailedPrecondition(f"{what} {problem}", reason="BadSubPath")

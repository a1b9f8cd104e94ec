"""Converts Compose files: each service becomes a workload and, if it has ports, a service of the same name.

Shell variables, references to other files and profiles are rejected, because only Docker can resolve them. The output
of `docker compose config` has them resolved and is accepted.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.core.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.manifest import schema
from cloudless.manifest.foreign.compose_networks import Networks, connected, networks_of
from cloudless.manifest.foreign.compose_ports import Ports, dependencies, ports_of, service_of
from cloudless.manifest.foreign.compose_volumes import mounted
from cloudless.manifest.foreign.deploying import deployed
from cloudless.manifest.foreign.reading import ANYTHING, Reader, Translation, Writer, plain, texts
from cloudless.manifest.loader import Mapping as MappingNode
from cloudless.manifest.loader import Node, Scalar
from cloudless.manifest.loader import Sequence as SequenceNode

_RESOLVE: Final = "resolve it with `docker compose config`"
_VARIABLE: Final = re.compile(r"(?<!\$)(?:\$\$)*\$(?:\{[^}]*\}|[A-Za-z_][A-Za-z0-9_]*)")
_CHECKED_EVERY: Final = "30s"  # what Docker takes for a check's interval, and for its timeout
_HINTS: Final[Mapping[str, str]] = {
    "build": "build the image, then push it or import it with `cloudlessctl image import`",
    "configs": "use a cloudless.dev/v1 manifest with a volume config: {files: ...}",
    "container_name": "the fabric names replicas; clients use the service name",
    "env_file": _RESOLVE,
    "extends": _RESOLVE,
    "external_links": "create a Service with external backends",
    "extra_hosts": "create a Service with external backends",
    "logging": "leave it out; use `cloudlessctl logs`",
    "profiles": _RESOLVE,
    "secrets": "use `cloudlessctl secret create`, and a cloudless.dev/v1 manifest with a volume secret: {name: ...}",
    "stdin_open": "use `cloudlessctl exec -i` or `attach`",
    "stop_signal": "set STOPSIGNAL in the image",
    "tty": "use `cloudlessctl exec -it`",
}


def is_one(root: Node) -> bool:
    return isinstance(root, MappingNode) and "services" in root.items and "kind" not in root.items


def translate(translation: Translation, root: MappingNode) -> list[MappingNode]:
    """Our documents for a whole file."""
    source = Reader(translation, _filled_in(translation, root, ""), "")
    source.passes("version", ANYTHING)
    project = (source.word("name"), source.place("name"))
    _drop_extensions(source)
    source.passes("volumes", ANYTHING)  # a service that mounts one is told
    networks = networks_of(source.inner("networks"))
    services = source.inner("services")
    made: list[MappingNode] = []
    ports: dict[str, Ports] = {}
    needs: list[tuple[str, str, tuple[int, int]]] = []
    for name in services.names():
        service = services.inner(name)
        ports[name] = ports_of(service)
        needs += [(name, other, at) for other, at in dependencies(service)]
        here = [_workload(service, name, services.place(name), networks, ports[name])]
        here += service_of(service, name, ports[name], services.place(name))
        service.close()
        translation.count(project[1], project[0])
        made += [_labelled(each, name, project) for each in here]
    for name, other, at in needs:
        if other in ports and not ports[other].places:
            what = f"{name} depends on {other}, which declares no port"
            translation.report(at, f"services.{other}", what, "write its port under expose: [...]")
    services.close()
    source.hints({"include": _RESOLVE, "configs": _HINTS["configs"], "secrets": _HINTS["secrets"]})
    source.close()
    return made


def _filled_in(translation: Translation, node: Node, path: str) -> Node:
    """A copy in which `$$` is `$`. Variables of the shell are not known here."""
    if isinstance(node, MappingNode):
        items = {key: _filled_in(translation, each, f"{path}.{key}".lstrip(".")) for key, each in node.items.items()}
        return MappingNode(node.line, node.column, items, node.keys)
    if isinstance(node, SequenceNode):
        rows = [_filled_in(translation, each, f"{path}[{number}]") for number, each in enumerate(node.items)]
        return SequenceNode(node.line, node.column, rows)
    if "$" not in node.text:
        return node
    if found := _VARIABLE.search(node.text):
        what = f"{found[0].lstrip('$')[:60]!r} is a shell variable"
        translation.report((node.line, node.column), path, what, _RESOLVE)
    return Scalar(node.line, node.column, node.kind, node.text.replace("$$", "$"))


def _drop_extensions(source: Reader) -> None:
    for key in source.names():
        if key.startswith("x-"):
            source.passes(key, ANYTHING)


def _labelled(document: MappingNode, service: str, project: tuple[str, tuple[int, int]]) -> MappingNode:
    """The same document; its labels tell whose it is."""
    here = (document.line, document.column)
    labels = MappingNode(*here)
    for key, (text, at) in {COMPOSE_PROJECT: project, COMPOSE_SERVICE: (service, here)}.items():
        if text:
            labels.items[key], labels.keys[key] = Scalar(*at, "str", text), at
    target = Writer(here)
    target.node = document
    target.put("metadata.labels", labels)
    return document


def _workload(source: Reader, name: str, at: tuple[int, int], networks: Networks, ports: Ports) -> MappingNode:
    """`source` is taken from and left open."""
    target = Writer(at)
    target.text("apiVersion", schema.API_VERSION, at)
    target.text("kind", "Workload", at)
    target.text("metadata.name", name, at)
    container = Writer(at)
    container.text("name", "main", at)
    container.move(source, "image", workingDir="working_dir")
    container.move(source, "init")
    _command(source, container)
    _environment(source, container)
    _check(source.inner("healthcheck"), container)
    mounted(source, target, container)
    _rights(source, target)
    connected(source, target, networks, ports)
    _restart(source, target)
    policies = {"always": "Always", "missing": "IfNotPresent", "if_not_present": "IfNotPresent", "never": "Never"}
    if (policy := source.peek("pull_policy")) in policies:
        container.text("imagePullPolicy", policies[policy], source.place("pull_policy"))
        source.take("pull_policy")
    target.put("spec.termination.gracePeriod", source.take("stop_grace_period"), source.place("stop_grace_period"))
    notes = MappingNode(*source.place("labels"))
    for key, text, place in _pairs(source, "labels"):
        notes.items[key], notes.keys[key] = Scalar(*place, "str", text), place
    target.put("metadata.annotations", notes if notes.items else None)
    deployed(source, target, container)
    target.list("spec.containers", [container.node], at)
    source.passes("stop_signal", "SIGTERM")
    _drop_extensions(source)
    source.hints(_HINTS)
    return target.node


def _command(source: Reader, container: Writer) -> None:
    """What is empty takes the image's own away, which only another command line can do here."""
    at = {key: source.place(key) for key in ("entrypoint", "command")}
    entrypoint, command = (_words(source, key) for key in at)
    if entrypoint == []:
        if not command:
            what = "it clears the image's entrypoint, and there is no command to run"
            source.refuse("entrypoint", what, "set a command, or leave it out")
        container.list("command", command or [], at["command"])
        return
    if command == [] and entrypoint is None:
        what = "the image's command cannot be cleared without setting an entrypoint"
        source.refuse("command", what, "set the entrypoint as well, or leave it out")
    container.list("command", entrypoint or [], at["entrypoint"])
    container.list("args", command or [], at["command"])


def _words(source: Reader, key: str) -> list[Node] | None:
    """A command line: a list, or one text that is split as a shell does it; None where there is none."""
    at, node = source.place(key), source.take(key)
    if node is None:
        return None
    if isinstance(node, SequenceNode):
        return node.items
    text = source.text_of(node, key)
    try:
        words = shlex.split(text)
    except ValueError as error:
        source.refuse(key, f"this cannot be split into words: {error}", "write a list")
        return None
    source.translation.count(at, values=len(words))
    return texts(words, at)


def _pairs(source: Reader, key: str) -> Iterator[tuple[str, str, tuple[int, int]]]:
    """A mapping, or a list of NAME=VALUE."""
    node = source.take(key)
    if isinstance(node, SequenceNode):
        for item in node.items:
            name, separator, value = source.text_of(item, key).partition("=")
            if not separator:
                source.refuse(key, f"{name[:60]!r} is a shell variable", _RESOLVE)
            yield name, value, (item.line, item.column)
        return
    inner = Reader(source.translation, node, source.below(key))
    for name in inner.names():
        if inner.is_null(name) and key == "environment":
            inner.refuse(name, "this is a shell variable", _RESOLVE)
        else:
            yield name, inner.word(name), inner.place(name)


def _environment(source: Reader, container: Writer) -> None:
    rows = []
    for name, value, at in _pairs(source, "environment"):
        row = Writer(at)
        row.text("name", name, at)
        row.put("value", Scalar(*at, "str", value))
        rows.append(row.node)
    container.list("env", rows, source.place("environment"))


def _check(source: Reader, container: Writer) -> None:
    """Docker asks one question for both: is it alive, and may it be used."""
    test = source.take("test")
    words = [node.text for node in test.items if isinstance(node, Scalar)] if isinstance(test, SequenceNode) else []
    if isinstance(test, Scalar):
        words = ["CMD-SHELL", test.text]
    off = source.word("disable") == "true" or words[:1] == ["NONE"]
    if words and not off:
        command = ["/bin/sh", "-c", *words[1:]] if words[0] == "CMD-SHELL" else words[1:]
        probe = Writer(source.at)
        probe.list("exec.command", texts(command, source.at), source.at)
        for new, old in {"initialDelay": "start_period", "period": "interval", "timeout": "timeout"}.items():
            place, node = source.place(old), source.take(old)
            if node is None and old != "start_period":
                node = Scalar(*place, "str", _CHECKED_EVERY)
            probe.put(new, node, place)
        probe.put("failureThreshold", source.take("retries"), source.place("retries"))
        container.put("livenessProbe", probe.node)
        container.put("readinessProbe", probe.node)
    source.hints({"start_interval": "leave it out: `interval` applies from the start"})
    source.close()


def _rights(source: Reader, target: Writer) -> None:
    at, (user, _, group) = source.place("user"), source.word("user").partition(":")
    for key, text in (("runAsUser", user), ("runAsGroup", group)):
        if text.isdecimal():
            target.put(f"spec.securityContext.{key}", plain(text, at))
        elif text:
            source.refuse("user", f"{text[:60]!r} is a name that only the image can resolve", "use the numeric id")
    moved = {"readOnlyRootFilesystem": "read_only", "privileged": "privileged"}
    moved |= {"capabilities.add": "cap_add", "capabilities.drop": "cap_drop", "runtimeClassName": "runtime"}
    for new, old in moved.items():
        target.put(f"spec.securityContext.{new}", source.take(old), source.place(old))
    settings = []
    for name, value, place in _pairs(source, "sysctls"):
        row = Writer(place)
        row.text("name", name, place)
        row.text("value", value, place)
        settings.append(row.node)
    target.list("spec.securityContext.sysctls", settings, source.place("sysctls"))
    for index, node in enumerate(source.nodes("security_opt")):
        if source.text_of(node, "security_opt") not in ("no-new-privileges:true", "no-new-privileges"):
            path = f"{source.below('security_opt')}[{index}]"
            remedy = "use the securityContext profiles of a cloudless.dev/v1 manifest"
            source.translation.report((node.line, node.column), path, "this is not supported", remedy)


def _restart(source: Reader, target: Writer) -> None:
    at, (condition, _, attempts) = source.place("restart"), source.word("restart").partition(":")
    words = {"always": "Always", "unless-stopped": "Always", "on-failure": "OnFailure", "no": "Never", "": ""}
    if condition not in words:
        source.refuse("restart", f"{condition[:60]!r} is not one of {', '.join(words)[:-2]}", "use always")
    target.text("spec.restartPolicy.policy", words.get(condition, ""), at)
    if attempts:
        target.put("spec.restartPolicy.maxRetries", plain(attempts, at))

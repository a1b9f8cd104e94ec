"""Converts the volumes of a Kubernetes Pod, and the claims that they refer to."""

from __future__ import annotations

from typing import Final

from cloudless.core.translated.config_digest import FILE
from cloudless.manifest.foreign.kubernetes import persistent_volumes
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex
from cloudless.manifest.foreign.kubernetes.pod_environment import downward
from cloudless.manifest.foreign.kubernetes_values import (
    amount,
    integer,
    items_below,
    native_name,
    put_bytes,
    put_switch,
    put_word,
    switch,
    text_below,
    text_fields,
    words,
)
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar

FILE_MODE: Final = 0o644
_CLAIM_BYTES_MIN: Final = 16 * 2**20
_ROOT_CA: Final = "kube-root-ca.crt"  # Kubernetes puts this ConfigMap into every namespace


def volumes(source: Reader, containers: list[Node], configs: ObjectIndex, namespace: str) -> list[Node]:
    """Converts a Pod's volumes, and makes the mounts of read-only claims in the converted `containers` read-only."""
    read_only: set[str] = set()
    rows: list[Node] = [_volume(item, configs, namespace, read_only).node for item in source.items("volumes")]
    for container in containers:
        for mount in items_below(container, "volumeMounts"):
            if isinstance(mount, MappingNode) and text_below(mount, "name") in read_only:
                mount.items["readOnly"], mount.keys["readOnly"] = Scalar(*source.at, "bool", "true"), source.at
    return rows


def _volume(source: Reader, configs: ObjectIndex, namespace: str, read_only: set[str]) -> Writer:
    """Converts one volume, and adds its name to `read_only` if it is a read-only claim."""
    written, name = Writer(source.at), source.word("name")
    written.text("name", name, source.place("name"))
    if config := source.inner("configMap"):
        written.put("configMap", _with_mode(config, _config_files(config, name, configs, namespace)), config.at)
    if secret := source.inner("secret"):
        written.put("secret", _with_mode(secret, _files(secret, "secretName")), secret.at)
    if facts := source.inner("downwardAPI"):
        files = Writer(facts.at)
        files.list("downward", _downward_files(facts), facts.place("items"))
        written.put("projected", _with_mode(facts, files), facts.at)
    if projected := source.inner("projected"):
        written.put("projected", _with_mode(projected, _projected(projected, name, configs, namespace)), projected.at)
    if claim := source.inner("persistentVolumeClaim"):
        written.put("persistent", Writer(claim.at).node, claim.at)
        written.text("persistent.name", native_name(claim.word("claimName")), claim.place("claimName"))
        if switch(claim, "readOnly"):
            read_only.add(name)
    if shared := persistent_volumes.inline(source, configs, namespace):
        written.text("persistent.name", shared, source.at)
    if host := source.inner("hostPath"):
        written.put("hostPath", Writer(host.at).node, host.at)
        written.text("hostPath.path", _without_last_slash(host.word("path")), host.place("path"))
        put_word(written, "hostPath.type", host, "type")
    if generic := source.inner("ephemeral"):
        template = generic.inner("volumeClaimTemplate")
        written.text("ephemeral.mode", "0777", generic.at)
        put_bytes(written, "ephemeral.sizeLimit", claim_size(template.inner("spec")), template.at)
    # A volume without a source is an emptyDir. This also avoids a second message for a refused source.
    directory = source.inner("emptyDir")
    if directory or written.node.items.keys() <= {"name"}:
        written.put("ephemeral", _empty_dir(directory).node, directory.at)
    return written


def _without_last_slash(path: str) -> str:
    return path.rstrip("/") or path[:1]


def _empty_dir(source: Reader) -> Writer:
    """Converts an `emptyDir`'s medium, size limit and mode, and refuses media other than Memory."""
    written, medium = Writer(source.at), source.word("medium")
    if medium == "Memory":
        written.switch("memory", on=True, at=source.place("medium"))
    elif medium:
        source.refuse("medium", f"not supported: nodes do not offer the medium {medium[:40]}", "use Memory, or none")
    put_bytes(written, "sizeLimit", amount(source, "sizeLimit"), source.place("sizeLimit"))
    _put_mode(written, source, "mode", 0o1777 if medium == "Memory" else 0o777)
    return written


def _put_mode(target: Writer, source: Reader, key: str, default: int | None = None) -> None:
    """Writes the file mode or the default as octal text, and refuses 0 or a mode out of range."""
    mode = integer(source, key)
    if mode == 0:
        source.refuse(key, "not supported: the mode 0 cannot be set", "use 0400")
    elif mode is not None and not 0 < mode <= (0o1777 if default and default > FILE_MODE else 0o777):
        source.refuse(key, f"{mode} is not a file mode", "write it in octal with a leading zero, such as 0644")
    elif mode or default:
        target.text(key, f"0{mode or default:o}", source.place(key))


def _with_mode(source: Reader, written: Writer) -> Node:
    """Adds `defaultMode`, which is 0644 unless stated, to a converted volume and returns its node."""
    _put_mode(written, source, "defaultMode", FILE_MODE)
    return written.node


def _files(source: Reader, name_key: str) -> Writer:
    """Converts a ConfigMap or Secret volume source: its name, `optional` and `items`."""
    written = Writer(source.at)
    put_word(written, "name", source, name_key)
    put_switch(written, "optional", source, "optional")
    rows: list[Node] = []
    for item in source.items("items"):
        row = Writer(item.at)
        key = item.word("key")
        row.text("key", key, item.place("key"))
        row.text("path", item.word("path") or key, item.place("path"))
        _put_mode(row, item, "mode")
        rows.append(row.node)
    written.list("items", rows, source.place("items"))
    return written


def _config_files(source: Reader, volume: str, configs: ObjectIndex, namespace: str) -> Writer:
    """Converts a ConfigMap volume source, and records the content of its files in `configs.consumed`."""
    items = items_below(source.node, "items")
    files = {} if items else dict(configs.of(source, namespace))
    for index, item in enumerate(items):
        if isinstance(item, MappingNode) and (
            value := configs.value(source, source.item("items", index, item), namespace)
        ):
            files[text_below(item, "path") or text_below(item, "key")] = value
    for path, value in files.items():
        source.translation.count(source.at, path, value.text, values=2)
        configs.consumed[FILE, volume, path] = value.text
    written = _files(source, "name")
    if text_below(source.node, "name") == _ROOT_CA and (namespace, _ROOT_CA) not in configs.data:
        source.warn("name", "there is no Kubernetes API, so the volume lacks its CA certificate")
        written.switch("optional", on=True, at=source.at)
    return written


def _downward_files(source: Reader) -> list[Node]:
    """Returns the converted items of a downward API volume, each with its path, field and mode."""
    rows: list[Node] = []
    for item in source.items("items"):
        row = text_fields(item, "path")
        downward(item, row, "")
        _put_mode(row, item, "mode")
        rows.append(row.node)
    return rows


def _projected(source: Reader, volume: str, configs: ObjectIndex, namespace: str) -> Writer:
    """Converts a projected volume's sources into lists of config maps, secrets and downward files."""
    rows: dict[str, list[Node]] = {"configMaps": [], "secrets": [], "downward": []}
    for projection in source.items("sources"):
        if config := projection.inner("configMap"):
            rows["configMaps"].append(_config_files(config, volume, configs, namespace).node)
        if secret := projection.inner("secret"):
            rows["secrets"].append(_files(secret, "name").node)
        rows["downward"] += _downward_files(projection.inner("downwardAPI"))
    written = Writer(source.at)
    for key, nodes in rows.items():
        written.list(key, nodes, source.place("sources"))
    return written


def claim_size(spec: Reader) -> int:
    """Returns the size in bytes that a claim's spec requests, at least 16Mi, or 0 if it states none. Closes `spec`."""
    modes = {text_below(mode) for mode in words(spec, "accessModes")}
    if unknown := sorted(modes - {"ReadWriteOnce", "ReadWriteOncePod", "ReadWriteMany", "ReadOnlyMany"}):
        spec.refuse("accessModes", f"{unknown[0][:40]!r} is not an access mode", "use ReadWriteOnce")
    elif modes & {"ReadWriteMany", "ReadOnlyMany"}:
        spec.warn("accessModes", "the volume is on one node, so all replicas that mount it run on that node")
    elif "ReadWriteOncePod" in modes:
        spec.warn("accessModes", "several replicas on the volume's node can mount it", "run only one")
    requests = spec.inner("resources").inner("requests")
    size_bytes = amount(requests, "storage")
    requests.hints(dict.fromkeys(requests.names(), "a claim requests only storage"))
    spec.close()
    return max(size_bytes, _CLAIM_BYTES_MIN) if size_bytes else 0

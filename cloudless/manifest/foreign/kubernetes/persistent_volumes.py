"""Binds claims to the PersistentVolumes in the same files, and converts the sources that are shares or directories."""

from __future__ import annotations

from typing import Any, Final

from cloudless.core.rules.host_access import normalized
from cloudless.core.storage.volume_locations import NFS, SMB
from cloudless.core.syntax.labels import PERSISTENT_VOLUME
from cloudless.manifest.foreign import shares
from cloudless.manifest.foreign.compose.values import document, put, set_entry
from cloudless.manifest.foreign.field_table import ANYTHING
from cloudless.manifest.foreign.kubernetes.fields import PERSISTENT_VOLUME_SPEC
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex
from cloudless.manifest.foreign.kubernetes_values import (
    below,
    items_below,
    native_name,
    switch,
    text_below,
    texts_below,
    words,
)
from cloudless.manifest.foreign.reading import Reader, Translation, Writer
from cloudless.yamlfile.loader import Node

_DRIVERS: Final = {"nfs.csi.k8s.io": NFS, "smb.csi.k8s.io": SMB}
_NODE_KEYS: Final = ("kubernetes.io/hostname", "metadata.name")
_OBJECTS_MAX: Final = 1000  # of each kind, because every claim is compared with every volume


def persistent_volume(source: Reader, _target: Writer, configs: ObjectIndex, _namespace: str) -> bool:
    """Reports the problems of a PersistentVolume, and creates nothing. `bind` converts it again for its claim."""
    name = text_below(source.node, "metadata", "name")
    claim = next((key for key, volume in _bindings(configs).items() if volume is source.node), None)
    _location(source.inner("spec"), claim[0] if claim else "")
    if claim is None:
        what = f"nothing is created for the PersistentVolume {name[:80]!r}, because no claim in these files binds it"
        source.warn("kind", what, "apply it together with its PersistentVolumeClaim")
    return False


def bind(source: Reader, spec: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> bool:
    """Gives a claim's volume the location of its PersistentVolume. Returns False if it has none."""
    volume = _bindings(configs).get((namespace, text_below(source.node, "metadata", "name")))
    location = _location(Reader(Translation(""), below(volume, "spec"), "spec", PERSISTENT_VOLUME_SPEC), namespace)
    if volume is None or not location:
        return False
    for key in ("accessModes", "resources", "storageClassName", "volumeName", "selector"):
        spec.passes(key, ANYTHING)
    put(target, "spec", location, spec.at)
    if "directory" in location:
        what = f"the claim uses {location['directory']['path'][:200]} of a node, and waits until that directory exists"
        source.translation.warn(spec.at, spec.path, what)
    set_entry(target, "metadata.annotations", PERSISTENT_VOLUME, text_below(volume, "metadata", "name"), spec.at)
    return True


def inline(source: Reader, configs: ObjectIndex, namespace: str) -> str:
    """Takes `nfs` or `csi` from a Pod's volume, declares a Volume for it, and returns its name; empty without one."""
    if (share := _share(source, namespace)) is None:
        return ""
    name = native_name(f"{configs.translating}-{text_below(source.node, 'name')}")
    volume = document("Volume", name, source.at)
    put(volume, "metadata.namespace", namespace, source.at)
    put(volume, "spec.share", share.spec(), source.at)
    configs.declared.append(volume.node)
    return name


def _location(spec: Reader, namespace: str) -> dict[str, Any]:
    """Converts a PersistentVolume's source to the fields of a Volume's spec; empty if it is not supported."""
    node = _node(spec)
    if (share := _share(spec, namespace)) is not None:
        _add_options(share, [text_below(option) for option in words(spec, "mountOptions")], spec, "mountOptions")
        return {"share": share.spec()} | ({"node": node} if node else {})
    if words(spec, "mountOptions"):
        spec.warn("mountOptions", "ignored: a directory is mounted with fixed options")
    paths = [source.word("path") for source in (spec.inner("local"), spec.inner("hostPath")) if source]
    return {"directory": {"path": normalized(paths[0])}} | ({"node": node} if node else {}) if paths else {}


def _node(spec: Reader) -> str:
    """Returns the only node that the affinity allows, or "" if it names none or several."""
    if not (affinity := spec.inner("nodeAffinity")):
        return ""
    terms = list(affinity.inner("required").items("nodeSelectorTerms"))
    rules = [
        (rule.word("key"), rule.word("operator"), [text_below(value) for value in words(rule, "values")])
        for term in terms
        for rule in (*term.items("matchExpressions"), *term.items("matchFields"))
    ]
    names = [name for key, operator, values in rules if key in _NODE_KEYS and operator == "In" for name in values]
    if len(names) == 1 == len(terms):
        return names[0]
    spec.warn("nodeAffinity", "ignored: it does not name exactly one node", f"match one value of {_NODE_KEYS[0]}")
    return ""


def _share(source: Reader, namespace: str) -> shares.Share | None:
    """Returns the share that a volume's `nfs` or `csi` source describes, if any."""
    if nfs := source.inner("nfs"):
        server, path = nfs.word("server").strip("[]"), normalized(nfs.word("path"))
        return shares.Share(NFS, server, path, bool(switch(nfs, "readOnly")))
    return _csi_share(csi, namespace) if (csi := source.inner("csi")) else None


def _csi_share(csi: Reader, namespace: str) -> shares.Share | None:
    """Returns the NFS or SMB share of a CSI source, or refuses any other driver and returns None."""
    kind, read_only = _DRIVERS.get(csi.word("driver")), bool(switch(csi, "readOnly"))
    values = {key.lower(): text for key, text, _ in csi.entries("volumeAttributes")}
    secrets = []
    for key in (name for name in ("nodeStageSecretRef", "nodePublishSecretRef") if csi.table_of(name)):
        reference = csi.inner(key)
        secrets.append(reference.word("name"))
        if reference.word("namespace") not in ("", namespace) and namespace:
            csi.warn(key, f"the secret is read from the claim's namespace, {namespace}", "create it there")
    if kind is None:
        remedy = f"use a PersistentVolumeClaim alone, or one of the drivers {' and '.join(_DRIVERS)}"
        csi.refuse("driver", "not supported: of network and cloud storage, nodes mount only NFS and SMB", remedy)
        return None
    address = values.get("source", "") if kind == SMB else f"{values.get('server', '')}:/{values.get('share', '')}"
    share = shares.at_address(kind, f"{address}/{values.get('subdir', '')}")
    if "${" in share.path:
        csi.refuse("volumeAttributes", "not supported: subDir has a placeholder", "write the directory's name")
    share.read_only = read_only
    share.secret = next(filter(None, (*secrets, values.get("secretname"))), "") if kind == SMB else ""
    _add_options(share, [values.get("mountoptions", "")], csi, "volumeAttributes")
    return share


def _add_options(share: shares.Share, texts: list[str], source: Reader, key: str) -> None:
    """Adds mount options to a share, and refuses a login among them."""
    shares.add_options(share, texts, source, key)
    if share.login:
        source.refuse(
            key, "a password must be in a Secret", "name one with username and password in nodeStageSecretRef"
        )


def _bindings(configs: ObjectIndex) -> dict[tuple[str, str], Node]:
    """Returns each claim's PersistentVolume, by the claim's namespace and name. Those that name each other bind
    first."""
    if configs.bindings is None:
        configs.bindings = {}
        free = [node for key, node in configs.objects.items() if key[0] == "PersistentVolume"][:_OBJECTS_MAX]
        claims = [(k[1:], node) for k, node in configs.objects.items() if k[0] == "PersistentVolumeClaim"]
        for fits in (_is_named, _is_suitable):
            for key, claim in claims[:_OBJECTS_MAX]:
                index = next((i for i, volume in enumerate(free) if fits(volume, claim, key)), None)
                if index is not None and key not in configs.bindings:
                    configs.bindings[key] = free.pop(index)
    return configs.bindings


def _is_named(volume: Node, claim: Node, key: tuple[str, str]) -> bool:
    """Returns whether the claim names the volume, or else the volume's `claimRef` names the claim."""
    if named := text_below(claim, "spec", "volumeName"):
        return named == text_below(volume, "metadata", "name")
    reference = below(volume, "spec", "claimRef")
    return (text_below(reference, "namespace") or key[0], text_below(reference, "name")) == key


def _is_suitable(volume: Node, claim: Node, _key: tuple[str, str]) -> bool:
    """Returns whether an unreserved volume fits a claim's class, access modes and selector, as in a cluster without a
    default class. Sizes do not count, because a share or directory has none."""
    if text_below(claim, "spec", "volumeName") or below(volume, "spec", "claimRef") is not None:
        return False
    classes = {text_below(root, "spec", "storageClassName") for root in (volume, claim)}
    offered, wanted = (
        {text_below(mode) for mode in items_below(root, "spec", "accessModes")} for root in (volume, claim)
    )
    labels = texts_below(claim, "spec", "selector", "matchLabels").items()
    if items_below(claim, "spec", "selector", "matchExpressions"):
        return False
    return len(classes) == 1 and wanted <= offered and labels <= texts_below(volume, "metadata", "labels").items()

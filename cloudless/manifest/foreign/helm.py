"""Makes the output of `helm template` repeatable: a password that a chart generates keeps its first value.

A chart finds its earlier password with `lookup`, which needs a Kubernetes API. So the chart is rendered twice, and a
value that differs is a generated one. It gets the value that it had in the previous revision, and so does each text
that contains it.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

import yaml
from yaml import MappingNode, Node, ScalarNode, SequenceNode

from cloudless.errors import InvalidArgument

Name = tuple[str, str]  # kind, name
Path = tuple[str, ...]

_LOADER: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_STRING: Final = "tag:yaml.org,2002:str"
_HOOK: Final = ("metadata", "annotations", "helm.sh/hook")
_DEPTH_MAX: Final = 100
_REPLACED_MIN: Final = 6  # characters; a shorter value would also be found where it is not meant


@dataclass(frozen=True, slots=True)
class Release:
    text: str
    kept: tuple[Name, ...] = ()  # the resources with generated values
    new: tuple[Name, ...] = ()  # those with a generated value that the previous revision lacks


@dataclass(slots=True)
class _Value:
    """Wraps a scalar of a resource. The values of a Secret's `data` are read and written decoded."""

    node: ScalarNode
    is_encoded: bool

    @property
    def text(self) -> str:
        """Returns the scalar's text, base64-decoded if it is a Secret's data."""
        try:
            return base64.b64decode(self.node.value).decode("latin-1") if self.is_encoded else str(self.node.value)
        except (binascii.Error, ValueError):  # the parser reports it
            return ""

    def set(self, text: str) -> None:
        self.node.value = base64.b64encode(text.encode("latin-1")).decode() if self.is_encoded else text


def stable_release(first: str, second: str, previous: str, *, without: frozenset[Name] = frozenset()) -> Release:
    """Returns the rendered chart, with each generated value replaced by the one from the previous revision. `first` and
    `second` are two renderings of the same input. `previous` is the `text` of the current revision's release, or empty.
    The resources in `without` are left out. Raises InvalidArgument (BadManifest)."""
    wanted = {"pre-install", "post-install", *(("pre-upgrade", "post-upgrade") if previous else ())}
    documents = [document for document in _parse_documents(first) if _is_included(document, wanted)]
    ours, theirs, before = (
        _index_scalars(documents),
        _index_scalars(_parse_documents(second)),
        _index_scalars(_parse_documents(previous)),
    )
    differing = [key for key, value in ours.items() if key in theirs and theirs[key].text != value.text]
    # A checksum of the secrets in a Pod's annotations differs too, and must still change when they do.
    checksums = [key for key in differing if "annotations" in key[1]]
    replaced: list[tuple[str, str, str]] = []  # a value in each rendering, and the one that is kept
    kept, new = set(), set()
    for key in sorted(set(differing) - set(checksums), key=lambda key: (len(ours[key].text), key)):
        one, other = texts = ours[key].text, theirs[key].text
        for mine, its, final in reversed(replaced):
            one, other = one.replace(mine, final), other.replace(its, final)
        if one != other:
            one = before[key].text if key in before else one
            kept.add(key[0])
            new.update([] if key in before else [key[0]])
            replaced += [(*texts, one)] if min(map(len, texts)) >= _REPLACED_MIN else []
        ours[key].set(one)
    settings = [(key, value.text) for key, value in ours.items() if key[0][0] in ("Secret", "ConfigMap")]
    digest = hashlib.sha256(
        repr([entry for entry in settings if entry[0] not in checksums and entry[0][0] not in without]).encode()
    ).hexdigest()
    for key in checksums:
        ours[key].node.value, ours[key].node.tag = digest, _STRING
    for document in documents:
        if (
            _kind_and_name(document) in kept and _kind_and_name(document)[0] == "Secret"
        ):  # the volumes stay, and need their passwords
            annotations = _mapping_at(_mapping_at(document, "metadata"), "annotations")
            _set_entry(annotations, "helm.sh/resource-policy", ScalarNode(_STRING, "keep"))
    text = yaml.serialize_all(
        [document for document in documents if _kind_and_name(document) not in without], allow_unicode=True
    )
    return Release(text or "", tuple(sorted(kept)), tuple(sorted(new)))


def resource_names(text: str) -> set[Name]:
    """Returns the kind and name of each resource in a rendered chart."""
    return set(map(_kind_and_name, _parse_documents(text)))


def _parse_documents(text: str) -> list[MappingNode]:
    """Returns the YAML documents that are mappings, as nodes; invalid YAML raises InvalidArgument."""
    try:
        return [root for root in yaml.compose_all(text, _LOADER) if isinstance(root, MappingNode)]
    except (yaml.YAMLError, RecursionError) as error:
        line = getattr(getattr(error, "problem_mark", None), "line", 0) + 1  # the error's text may quote a secret
        remedy = "look at the output of `helm template`"
        raise InvalidArgument(
            f"line {line} of the chart's output is not YAML", reason="BadManifest", remedy=remedy
        ) from None


def _node_at(node: Node | None, *path: str) -> Node | None:
    """Returns the node at the path of mapping keys, or None if any step is missing."""
    for part in path:
        node = (
            next((value for key, value in node.value if key.value == part), None)
            if isinstance(node, MappingNode)
            else None
        )
    return node


def _text_at(node: Node | None, *path: str) -> str:
    """Returns the text of the scalar at the path of keys, or "" if there is none."""
    found = _node_at(node, *path)
    return str(found.value) if isinstance(found, ScalarNode) else ""


def _set_entry(mapping: MappingNode, name: str, value: Node) -> None:
    mapping.value = [*(entry for entry in mapping.value if entry[0].value != name), (ScalarNode(_STRING, name), value)]


def _mapping_at(mapping: MappingNode, name: str) -> MappingNode:
    """Returns the mapping under `name`, and creates it if there is none."""
    found = _node_at(mapping, name)
    if not isinstance(found, MappingNode):
        _set_entry(mapping, name, found := MappingNode("tag:yaml.org,2002:map", []))
    return found


def _kind_and_name(document: MappingNode) -> Name:
    return _text_at(document, "kind"), _text_at(document, "metadata", "name")


def _is_included(document: MappingNode, wanted: set[str]) -> bool:
    """Returns whether a document is no hook or a wanted one. Deletion, rollback and test hooks are not part of the
    app."""
    hooks = _text_at(document, *_HOOK)
    return not hooks or not wanted.isdisjoint(hook.strip() for hook in hooks.split(","))


def _index_scalars(documents: list[MappingNode]) -> dict[tuple[Name, Path], _Value]:
    """Returns every scalar of the documents by its object's kind and name and its path."""
    return {
        (name, path): _Value(node, is_encoded=name[0] == "Secret" and path[0] == "data")
        for name, document in ((_kind_and_name(root), root) for root in documents)
        for path, node in _scalars(document, (), set())
    }


def _scalars(node: Node, path: Path, seen: set[int]) -> Iterator[tuple[Path, ScalarNode]]:
    """Yields each scalar below `node` with its path. A list item is keyed by its name if it has one, so that an added
    variable does not shift the others."""
    if id(node) in seen or len(path) > _DEPTH_MAX:  # an alias
        return
    seen.add(id(node))
    if isinstance(node, ScalarNode):
        yield path, node
    elif isinstance(node, SequenceNode):
        for number, item in enumerate(node.value):
            yield from _scalars(item, (*path, _text_at(item, "name") or str(number)), seen)
    else:
        for key, value in node.value:
            yield from _scalars(value, (*path, str(key.value)), seen)

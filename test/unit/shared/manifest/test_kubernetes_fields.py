"""The Kubernetes field tables against Kubernetes' own API types, and against the translator."""

from __future__ import annotations

import ast
import importlib.metadata
import re
from collections.abc import Iterator
from functools import cache

import pytest
import yaml

from cloudless.manifest.foreign import kubernetes
from cloudless.manifest.foreign.field_table import ANYTHING, Table, Treatment, reachable
from cloudless.manifest.foreign.kubernetes.fields import KINDS, ROOTS
from cloudless.manifest.foreign.reading import Translation
from cloudless.yamlfile.loader import load

Model = tuple[str, str]  # a module of lightkube-models, which is generated from Kubernetes' OpenAPI document; a class
MODULES = {
    "core_v1": "Pod ReplicationController Service Endpoints ConfigMap Secret PersistentVolumeClaim PersistentVolume "
    "ServiceAccount Namespace ResourceQuota",
    "apps_v1": "Deployment ReplicaSet StatefulSet DaemonSet",
    "batch_v1": "Job CronJob",
    "discovery_v1": "EndpointSlice",
    "networking_v1": "NetworkPolicy Ingress",
    "policy_v1": "PodDisruptionBudget",
    "autoscaling_v1": "HorizontalPodAutoscaler",
    "autoscaling_v2": "HorizontalPodAutoscaler",
}
MODELS = [(module, kind) for module, kinds in MODULES.items() for kind in kinds.split()]
# Kubernetes has no such fields, but files with them have always been accepted.
TOLERATED = {
    "PodSecurityContext": {"capabilities", "privileged", "readOnlyRootFilesystem"},
    "SecurityContext": {"sysctls"},
    "DaemonSetSpec": {"replicas"},
}


@cache
def classes(module: str) -> dict[str, dict[str, str]]:
    """The annotations of each class. The file is parsed, because importing it needs the lightkube client."""
    path = importlib.metadata.distribution("lightkube-models").locate_file(f"lightkube/models/{module}.py")
    return {
        node.name: {
            each.target.id.removesuffix("_"): ast.unparse(each.annotation)
            for each in node.body
            if isinstance(each, ast.AnnAssign)
        }
        for node in ast.parse(path.read_text()).body
        if isinstance(node, ast.ClassDef)
    }


def fields(model: Model) -> dict[str, tuple[Model | str, bool]]:
    """Each field's model or scalar type, and whether it is a list of them."""
    found = {}
    for key, annotation in classes(model[0])[model[1]].items():
        module, _, name = re.sub(r"Optional|List(?=\[)|[\[\]']", "", annotation).rpartition(".")
        inner = (module or model[0], name)
        found[key] = (inner if classes(inner[0]).get(name) else name, "List[" in annotation)
    return found


def walk(model: Model, table: Table, path: tuple = ()) -> Iterator[tuple[Model, Table, tuple]]:
    """Every mapping that the translator reads. A path is (key, is a list) pairs."""
    yield model, table, path
    for key, (inner, is_list) in fields(model).items():
        field = table.fields.get(key)
        if field is not None and field.of is not None:
            yield from walk(inner, field.of, (*path, (key, is_list)))


def test_every_translated_kind_has_a_model():
    assert {kind for _, kind in MODELS} == {kind for kind, field in KINDS.items() if field.of is not None}


@pytest.mark.parametrize("model", MODELS, ids=".".join)
def test_no_field_is_missing(model):
    missing = set()
    for each, table, _ in walk(model, KINDS[model[1]].of):
        for key, (inner, _) in fields(each).items():
            field = table.fields.get(key)
            is_read = field is not None and field.treatment is Treatment.HONOURED and ANYTHING not in field.unless
            lacks_table = is_read and field.of is None and not isinstance(inner, str)
            if field is None or (lacks_table and key not in ("ownerReferences", "namespaceSelector")):
                missing.add(f"{each[1]}.{key}")
    assert missing == set()


def test_no_field_is_invented():
    real: dict[Table, set[str]] = {}
    for model in MODELS:
        for each, table, _ in walk(model, KINDS[model[1]].of):
            real.setdefault(table, set()).update(fields(each))
    assert set(real) == set(reachable(ROOTS))
    invented = {table.name: table.fields.keys() - keys - {"status"} for table, keys in real.items()}
    assert {name: keys for name, keys in invented.items() if keys} == TOLERATED


def sample(kind: Model | str, is_list: bool) -> object:
    value = {"bool": True, "int": 7, "dict": {"a": "b"}}.get(kind, "7") if isinstance(kind, str) else {"name": "a"}
    return [value] if is_list else value


def translated(model: Model, path: tuple, key: str, value: object) -> tuple[Translation, str]:
    """An object that has nothing but this field."""
    tree, spelled = {key: value}, key
    if key == "activeDeadlineSeconds" and model[1] == "Pod":
        tree["restartPolicy"] = "Never"
    for name, is_list in reversed(path):
        tree = {name: [tree] if is_list else tree}
        if name == "containerResource":
            tree["type"] = "ContainerResource"
        spelled = f"{name}{'[0]' * is_list}.{spelled}"
    (root,), _ = load(yaml.safe_dump(tree | {"apiVersion": "v1", "kind": model[1]}), "k.yaml")
    translation = Translation("k.yaml")
    kubernetes.translate(translation, root, kubernetes.config_maps([], "default"), "default")
    return translation, spelled


@pytest.mark.slow
def test_the_translator_treats_each_field_as_its_table_says():
    """An honoured field is taken in at least one of its places. Any other field always gets its message."""
    taken, honoured, wrong, seen = set(), set(), [], set()
    for model in MODELS:
        for each, table, path in walk(model, KINDS[model[1]].of):
            if (place := (table, each, path[-2:])) in seen:
                continue
            seen.add(place)
            for key, (kind, is_list) in fields(each).items():
                field = table.fields[key]
                translation, spelled = translated(model, path, key, sample(kind, is_list))
                taken |= translation.taken
                warned = any(each.path == spelled and field.text in each.message for each in translation.warnings)
                refused = any(each.path == spelled and field.text in each.message for each in translation.problems)
                if field.treatment is Treatment.HONOURED and ANYTHING not in field.unless:
                    honoured.add((table, key))
                elif (warned, refused) != (field.treatment is Treatment.IGNORED, field.treatment is Treatment.REFUSED):
                    wrong.append(f"{model[1]}: {spelled}")
    assert wrong == []
    assert sorted(f"{table.name}.{key}" for table, key in honoured - taken) == []
    assert len(honoured) > 400

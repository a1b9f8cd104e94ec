"""A container's variables, arguments and subPaths, from all their sources."""

from __future__ import annotations

import random

import pytest

from cloudless.agent.runtime import environment, sources, variables
from cloudless.agent.runtime_api import Sandbox
from cloudless.core import spec as s
from cloudless.core.containers.downward import NodeFacts, field_value, resource_value
from cloudless.core.model import ConfigMapData
from cloudless.errors import FailedPrecondition, InvalidArgument

KUBERNETES = s.Substitution.KUBERNETES
SECRETS = {"db": {"PASSWORD": b"canary", "MODE": b"secret"}, "absent": {}}
NODE = NodeFacts("n1", "192.0.2.1", s.ResourceAmounts(cpu_millis=1500, memory_bytes=2**30))
FROM_DB = (s.EnvSource(secret_ref=s.EnvReference("db")),)


def resolve(**fields) -> environment.Resolved:
    container = s.Container("main", "box", **fields)
    maps = (ConfigMapData("conf", {"MODE": "map", "FORM": "$(MODE)$$"}, {"BINARY": "AA=="}),)
    sandbox = Sandbox("web-1", "team", "web", 1, s.WorkloadSpec(containers=(container,)), config_maps=maps)
    return environment.resolve(
        sandbox,
        container,
        facts=sources.facts_of(sandbox, NODE, address="10.0.0.2"),
        known={"CLOUDLESS_NODE": "n1"},
        secrets=environment.secret_values("team", container, SECRETS),
    )


def shown(resolved: environment.Resolved) -> dict[str, str]:
    return variables.values_of(resolved.container, {"CLOUDLESS_NODE": "expanded twice"})


def scanned(text: str, known: dict[str, str]) -> str:
    """Kubernetes' rule, one character at a time."""
    result, at = "", 0
    while at < len(text):
        if text[at : at + 2] == "$$":
            result, at = result + "$", at + 2
        elif text[at : at + 2] == "$(" and (end := text.find(")", at)) > 0:
            result, at = result + known.get(text[at + 2 : end], text[at : end + 1]), end + 1
        else:
            result, at = result + text[at], at + 1
    return result


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("$(A)-$(B)", "1-$(A)"),
        ("$$(A) $$$(A) $$$$(A)", "$(A) $1 $$(A)"),
        ("$(C) $() $A ${A} $", "$(C) $() $A ${A} $"),
        ("$(A$(A)) $(x$$y)", "$(A$(A)) $(x$$y)"),
        ("$(A $$", "$(A $"),
    ],
)
def test_kubernetes_expansion(text: str, expected: str) -> None:
    assert variables.expand(text, {"A": "1", "B": "$(A)"}, what="it")[0] == expected


def test_expansion_agrees_with_a_plain_scan() -> None:
    rng, known = random.Random(24), {"A": "$$", "AA": "$(A)"}
    for _ in range(5000):
        text = "".join(rng.choices(["$", "(", ")", "A", "$(", "\n"], k=rng.randrange(12)))
        assert variables.expand(text, known, what="it")[0] == scanned(text, known), text


def test_doubling_is_refused_at_the_limit() -> None:
    env = (s.EnvVar("A", "x"), *[s.EnvVar("A", "$(A)$(A)")] * 200)
    with pytest.raises(InvalidArgument, match="variable A exceeds the limit of 128 KiB"):
        resolve(substitution=KUBERNETES, env=env)
    with pytest.raises(InvalidArgument, match="the command exceeds the limit of 1 MiB"):
        resolve(substitution=KUBERNETES, env=env[:17], args=("$(A)",) * 100)


@pytest.mark.parametrize(
    ("substitution", "value", "argument"),
    [
        (KUBERNETES, "n1 1 $(LATER) $", "1 $"),
        (s.Substitution.NONE, "$(CLOUDLESS_NODE) $(A) $(LATER) $$", "$(A) $$"),
        (None, "n1 $(A) $(LATER) $$", "$(A) $$"),
    ],
)
def test_each_kind_of_substitution(substitution: s.Substitution | None, value: str, argument: str) -> None:
    env = (s.EnvVar("A", "1"), s.EnvVar("B", "$(CLOUDLESS_NODE) $(A) $(LATER) $$"), s.EnvVar("LATER", "2"))
    resolved = resolve(substitution=substitution, env=env, args=("$(A) $$",))
    assert (shown(resolved)["B"], resolved.container.args) == (value, (argument,))


@pytest.mark.parametrize("substitution", [KUBERNETES, s.Substitution.NONE, None])
def test_later_sources_override_and_are_never_expanded(substitution: s.Substitution | None) -> None:
    env_from = (*FROM_DB, s.EnvSource(config_map_ref=s.EnvReference("conf")))
    absent = s.ValueSource(s.SecretKeyReference("absent", "key", optional=True))
    env = (
        s.EnvVar("MODE", value_from=absent),
        s.EnvVar("a/b", value_from=s.ValueSource(s.SecretKeyReference("db", "MODE"))),
    )
    resolved = resolve(substitution=substitution, env_from=env_from, env=env)
    assert shown(resolved) == {"MODE": "map", "FORM": "$(MODE)$$"}
    assert resolved.secrets == {"PASSWORD": "canary", "a/b": "secret"}


def test_values_derived_from_secrets_stay_out_of_the_container_spec() -> None:
    env = (s.EnvVar("URL", "db://$(PASSWORD)"), s.EnvVar("FLAG", "--url=$(URL)"), s.EnvVar("TEXT", "$$(PASSWORD)"))
    resolved = resolve(substitution=KUBERNETES, env_from=FROM_DB, env=env, command=("app",), args=("$(FLAG)", "$$"))
    assert "canary" not in repr(resolved)
    assert shown(resolved) == {"TEXT": "$(PASSWORD)"}
    assert resolved.secrets["FLAG"] == "--url=db://canary"
    assert resolved.secret_arguments == ("app", "--url=db://canary", "$")


@pytest.mark.parametrize(
    ("expression", "problem"),
    [("$(PASSWORD)", "secret variable PASSWORD"), ("$(EMPTY)/x", "EMPTY, which is unset"), ("a/$(UP)", "contains ..")],
)
def test_a_sub_path_expression_must_give_a_path_in_the_volume(expression: str, problem: str) -> None:
    mounts = (s.VolumeMount("data", "/data", sub_path_expr=expression),)
    with pytest.raises(FailedPrecondition, match=problem) as refused:
        resolve(env_from=FROM_DB, env=(s.EnvVar("EMPTY"), s.EnvVar("UP", "../..")), volume_mounts=mounts)
    assert "canary" not in str(refused.value)


def test_a_probe_sees_only_the_values_as_written() -> None:
    env = (s.EnvVar("A", "$(B)"), s.EnvVar("B", value_from=s.ValueSource(s.SecretKeyReference("db", "PASSWORD"))))
    command = ("$(A)", "$(B)", "$(C)", "$$")
    assert variables.probe_command(s.Container(env=env, substitution=KUBERNETES), command) == ["$(B)", "", "$(C)", "$"]
    assert variables.probe_command(s.Container(env=env), command) == command


def test_the_downward_api_rounds_up_and_falls_back_to_what_the_owner_lends() -> None:
    resources = s.Resources(requests=s.ResourceAmounts(cpu_millis=250, memory_bytes=2**20 + 1))
    spec = s.WorkloadSpec(
        containers=(s.Container("main", resources=resources),), replica_annotations={"b": 'x"\n', "a": ""}
    )
    facts = sources.facts_of(Sandbox("web-x1", "team", "web", 1, spec, name="web-0"), NODE, address="10.0.0.2")
    asked = [("requests.cpu", ""), ("requests.cpu", "1m"), ("requests.memory", "1Mi"), ("limits.cpu", "0")]
    values = [resource_value(s.ResourceFieldReference("", *each), facts, container="main") for each in asked]
    assert values == ["1", "250", "2", "2"]
    paths = ("metadata.name", "metadata.uid", "status.hostIP", "metadata.labels['x']", "metadata.annotations")
    values = [field_value(s.FieldReference(path), facts) for path in paths]
    assert values == ["web-0", "web-x1", "192.0.2.1", "", 'a=""\nb="x\\"\\n"']

"""Every field of a workload is declared, and each runtime has decided what it does with it."""

import dataclasses

import pytest

from cloudless.core import spec, unsandboxed
from cloudless.core.containers import runtime_support, sources
from cloudless.core.declarations import WORKLOAD_FIELDS
from cloudless.core.declarations.support import HONOURED, Refused, RuntimeField, Runtimes
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults, validation

# The runtimes read these. The fields of other classes, such as a probe's period, mean the same for all.
READ_BY_RUNTIMES = (
    spec.WorkloadSpec,
    spec.Container,
    spec.SecurityContext,
    spec.Resources,
    spec.ContainerPort,
    spec.Volume,
    spec.EphemeralVolume,
    spec.VolumeMount,
)


@pytest.mark.parametrize("cls", READ_BY_RUNTIMES, ids=lambda cls: cls.__name__)
def test_each_runtime_has_decided_on_every_field(cls):
    declared = WORKLOAD_FIELDS[cls]
    undecided = [f.name for f in dataclasses.fields(cls) if not getattr(declared.get(f.name), "runtimes", None)]
    assert not undecided, "declare them in cloudless/core/declarations, each as a RuntimeField"


def test_the_decisions_cover_every_runtime_and_name_only_existing_fields():
    assert set(Runtimes._fields) == {*sources.IMAGE_RUNTIMES, "process", "wasm"}
    assert not Runtimes._field_defaults
    for cls, declared in WORKLOAD_FIELDS.items():
        assert set(declared) == {field.name for field in dataclasses.fields(cls)}, cls


def test_containerd_refuses_nothing_because_no_code_would_enforce_it():
    decisions = [
        field.runtimes.containerd
        for fields in WORKLOAD_FIELDS.values()
        for field in fields.values()
        if getattr(field, "runtimes", None)
    ]
    assert decisions
    assert not any(isinstance(decision, Refused | list) for decision in decisions)


@pytest.fixture
def refuse_working_dir(monkeypatch):
    def declare(runtime):
        runtimes = Runtimes(*[HONOURED] * 4)._replace(**{runtime: Refused("no {key} here")})
        monkeypatch.setitem(WORKLOAD_FIELDS[spec.Container], "working_dir", RuntimeField("", runtimes=runtimes))
        runtime_support._refusals_by_field.cache_clear()

    yield declare
    runtime_support._refusals_by_field.cache_clear()


def workload(**source):
    container = spec.Container(name="a", working_dir="/srv", **source)
    return defaults.spec_of(replace(defaults.STARTING_SPEC, containers=(container,)))


@pytest.mark.parametrize(("runtime", "source"), [("process", {"process": ("true",)}), ("wasm", {"module": "m:1"})])
def test_a_declared_refusal_alone_makes_validation_fail(refuse_working_dir, runtime, source):
    assert validation.validate_spec(workload(**source)) == ()
    refuse_working_dir(runtime)
    (violation,) = validation.validate_spec(workload(**source))
    assert (violation.path, violation.message) == ("spec.containers[0].workingDir", "no workingDir here")
    assert validation.validate_spec(workload(image="a:1")) == ()


def test_a_process_cannot_have_a_host_name():
    named = replace(workload(process=("true",)), hostname="a")
    assert [violation.path for violation in validation.validate_spec(named)] == ["spec.hostname"]


def test_a_declared_refusal_alone_keeps_a_workload_from_proot(refuse_working_dir):
    assert not unsandboxed.unsupported(workload(image="a:1"))
    refuse_working_dir("proot")
    assert unsandboxed.unsupported(workload(image="a:1"))

"""The sources of a container's program, and how a device chooses among them."""

import pytest

from cloudless.core.containers.sources import Source, narrowed, sources_for, sources_of
from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate
from cloudless.core.spec import Container, Metadata, SecurityContext, WorkloadSpec

IMAGE, MODULE, PROCESS = {"image": "web:1"}, {"module": "hello:1"}, {"process": ("sleep", "1")}


def spec(*sources, runtime_class=""):
    containers = tuple(Container(name=f"c{at}", **source) for at, source in enumerate(sources))
    context = SecurityContext(runtime_class_name=runtime_class) if runtime_class else None
    return WorkloadSpec(containers=containers, security_context=context)


def violations(of):
    return [str(v) for v in validate(*defaults.apply(Metadata("w"), of))]


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        (spec(IMAGE), (Source.IMAGE,)),
        (spec(PROCESS | MODULE | IMAGE), (Source.IMAGE, Source.MODULE, Source.PROCESS)),
        (spec(IMAGE | PROCESS, MODULE | PROCESS), (Source.PROCESS,)),
        (spec(IMAGE, PROCESS), ()),
        (spec(IMAGE | PROCESS, runtime_class="process"), (Source.PROCESS,)),
        (spec(IMAGE | MODULE, runtime_class="wasm"), (Source.MODULE,)),
        (spec(IMAGE | MODULE, runtime_class="runc"), (Source.IMAGE,)),
        (spec(IMAGE, runtime_class="wasm"), ()),
    ],
)
def test_sources_common_to_all_containers_and_runtime_classes(wanted, expected):
    assert sources_for(wanted) == expected
    assert bool(violations(wanted)) == (not expected)


def test_container_narrowed_to_one_source_keeps_that_sources_fields():
    container = Container(name="c", **IMAGE, **MODULE, **PROCESS, command=("run",), args=("-v",))
    for source, command, args in (
        (Source.IMAGE, ("run",), ("-v",)),
        (Source.MODULE, (), ("-v",)),
        (Source.PROCESS, (), ()),
    ):
        one = narrowed(container, source)
        assert sources_of(one) == (source,)
        assert (one.command, one.args) == (command, args)
    plain = Container(name="c", **IMAGE)
    assert narrowed(plain, Source.IMAGE) is plain


def test_containers_without_a_source_in_common_are_refused():
    [problem] = violations(spec(IMAGE | MODULE, PROCESS))
    assert problem.startswith("spec.containers[1]: a workload cannot mix images, modules and processes")

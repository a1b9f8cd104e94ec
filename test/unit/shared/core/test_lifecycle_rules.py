"""Validation of init containers, health checks, hooks, users, host paths and devices."""

from __future__ import annotations

import pytest

from cloudless.core.rules import defaults
from cloudless.core.rules.host_access import device_entries, host_path_entries
from cloudless.core.rules.security import merged, reaches_out
from cloudless.core.rules.validation import validate_spec
from cloudless.core.spec import (
    Container,
    ContainerPort,
    Device,
    ExecProbe,
    HealthCheck,
    Hook,
    HostPathVolume,
    HttpProbe,
    Probe,
    SecurityContext,
    Ulimit,
    Volume,
    WorkloadSpec,
)

EXEC = ExecProbe(("true",))
PORT = (ContainerPort(container_port=80),)


def main(**fields) -> WorkloadSpec:
    return WorkloadSpec(containers=(Container(**{"name": "main", "image": "i", **fields}),))


def init(**fields) -> WorkloadSpec:
    first = Container(**{"name": "first", "image": "i", **fields})
    return WorkloadSpec(containers=main(ports=PORT).containers, init_containers=(first,))


def secured(**fields) -> WorkloadSpec:
    return main(security_context=SecurityContext(**fields))


def mounting(path: str, kind: str = "") -> WorkloadSpec:
    return WorkloadSpec(containers=main().containers, volumes=(Volume("v", host_path=HostPathVolume(path, kind)),))


@pytest.mark.parametrize(
    "spec",
    [
        init(ports=PORT),
        init(sidecar=True, readiness_probe=Probe(exec=EXEC), post_start=(Hook(sleep_ms=1),)),
        main(health_check=HealthCheck(), stop_signal="SIGRTMIN+3", ulimits=(Ulimit("memlock", -1, -1),)),
        main(devices=(Device("/dev/dri/"), Device(cdi="nvidia.com/gpu=0:1"))),
        secured(user="www-data", group="33", supplemental_groups=("dialout", "44")),
        mounting("/srv/media/", "DirectoryOrCreate"),
    ],
)
def test_valid(spec):
    assert validate_spec(spec) == validate_spec(defaults.spec_of(spec)) == ()


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        (init(name="main"), "initContainers[0].name"),
        (init(image=""), "initContainers[0].image"),
        (init(image="", process=("x",)), "initContainers[0]"),
        (init(health_check=HealthCheck()), "initContainers[0].healthCheck"),
        (init(ports=(ContainerPort(container_port=1, host_port=1),)), "initContainers[0].ports[0].hostPort"),
        (init(sidecar=True, ports=PORT), "initContainers[0].ports[0].containerPort"),
        (main(sidecar=True), "containers[0].sidecar"),
        (main(health_check=HealthCheck(), readiness_probe=Probe(exec=EXEC)), "containers[0].healthCheck"),
        (main(health_check=HealthCheck(retries=-1)), "containers[0].healthCheck.retries"),
        (main(post_start=(Hook(),)), "containers[0].postStart[0]"),
        (main(pre_stop=(Hook(http=HttpProbe(port="web")),)), "containers[0].preStop[0].http.port"),
        (main(stop_signal="SIGNOPE"), "containers[0].stopSignal"),
        (main(ulimits=(Ulimit("files", 1, 1),)), "containers[0].ulimits[0].name"),
        (main(ulimits=(Ulimit("nofile", -1, 1),)), "containers[0].ulimits[0].soft"),
        (main(image="", process=("x",), tty=True), "containers[0].tty"),
        (main(image="", process=("x",), devices=(Device("/dev/x"),)), "containers[0].devices"),
        (main(devices=(Device(),)), "containers[0].devices[0]"),
        (main(devices=(Device(cdi="gpu"),)), "containers[0].devices[0].cdi"),
        (main(devices=(Device("/dev/x", permissions="x"),)), "containers[0].devices[0].permissions"),
        (secured(user="a", run_as_user=1), "containers[0].securityContext.user"),
        (secured(supplemental_groups=("a:b",)), "containers[0].securityContext.supplementalGroups[0]"),
        (secured(fs_group=1), "containers[0].securityContext.fsGroup"),
        (mounting("/srv/../etc"), "volumes[0].hostPath.path"),
        (mounting("/srv", "Folder"), "volumes[0].hostPath.type"),
    ],
)
def test_invalid(spec, path):
    assert [violation.path for violation in validate_spec(spec)] == [f"spec.{path}"]


def test_a_privileged_init_container_needs_the_owners_consent():
    assert reaches_out(init(security_context=SecurityContext(privileged=True))) == "privileged"


def test_a_containers_user_displaces_the_workloads_in_either_form():
    by_name, by_number = SecurityContext(user="app"), SecurityContext(run_as_user=7)
    assert merged(by_number, by_name) == by_name
    assert merged(by_name, by_number) == by_number


def test_an_owners_entries_are_normalized():
    assert host_path_entries(("/srv//b/:ro", "/srv/a/")) == ("/srv/a", "/srv/b:ro")
    assert device_entries(("nvidia.com/gpu=*", "/dev/dri/")) == ("/dev/dri", "nvidia.com/gpu=*")


@pytest.mark.parametrize("entry", ["srv", "/srv/*", "/srv:rw", "/srv/../etc"])
def test_an_owners_invalid_host_path_is_refused(entry):
    with pytest.raises(ValueError, match="write /srv/media"):
        host_path_entries((entry,))

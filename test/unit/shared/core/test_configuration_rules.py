"""The rules of variables, file volumes and mounts."""

from __future__ import annotations

import pytest

from cloudless.core import spec as s
from cloudless.core.rules.validation import validate_spec

DATA = s.Volume("data", s.EphemeralVolume())


def workload(*volumes: s.Volume, **container) -> s.WorkloadSpec:
    fields = container if "process" in container else {"image": "box:1", **container}
    return s.WorkloadSpec(containers=(s.Container("main", **fields),), volumes=volumes)


def mounted(*paths: str, volume: s.Volume = DATA, **more) -> s.WorkloadSpec:
    return workload(volume, volume_mounts=tuple(s.VolumeMount(volume.name, path, **more) for path in paths))


def items(*paths: str, mode: int = 0) -> s.WorkloadSpec:
    files = s.ConfigMapVolume("a.b", tuple(s.FileItem("key", path, mode) for path in paths))
    return workload(s.Volume("files", config_map=files))


def variable(**source) -> s.WorkloadSpec:
    return workload(env=(s.EnvVar("A", value_from=s.ValueSource(**source)),))


TWICE = (s.EnvVar("2fa.x-y:z[0]"),) * 2
CASES = {
    "usual mount paths": (mounted("/dev/shm", "/etc", "/etc/hosts", "/run/", "/run//a/./b"), ""),
    "one path in two spellings": (mounted("/data", "/data/"), "is already used"),
    "over /dev": (mounted("/dev"), "is reserved"),
    "host path in /sys": (mounted("/sys/fs/cgroup", volume=s.Volume("h", host_path=s.HostPathVolume("/sys"))), ""),
    "secrets for a process": (workload(process=("x",), env_from=(s.EnvSource(secret_ref=s.EnvReference("db")),)), ""),
    "a directory for a process": (
        workload(DATA, process=("x",), volume_mounts=(s.VolumeMount("data", "/data"),)),
        "",
    ),
    "a read-only directory for a process": (
        workload(DATA, process=("x",), volume_mounts=(s.VolumeMount("data", "/data", read_only=True),)),
        "cannot mount an ephemeral volume as read-only",
    ),
    "a directory for a module": (
        workload(DATA, module="x", volume_mounts=(s.VolumeMount("data", "/files"),)),
        "can mount only secret volumes",
    ),
    "part of a secret for a process": (
        workload(
            s.Volume("db", secret=s.SecretVolume("db")),
            process=("x",),
            volume_mounts=(s.VolumeMount("db", "/db", sub_path="a"),),
        ),
        "cannot mount a subPath",
    ),
    "subPath outside": (mounted("/data", sub_path="a/../../b"), "contains .."),
    "absolute subPath": (mounted("/data", sub_path_expr="/$(A)"), "is not relative"),
    "subPath of an image's copy": (
        mounted("/data", volume=s.Volume("data", s.EphemeralVolume(from_image=True)), sub_path="a"),
        "fromImage",
    ),
    "nested items": (items("conf.d/my app.conf", "./b", "b", mode=0o755), ""),
    "item in a version": (items("..data/a"), "begins with .."),
    "item below an item": (items("a", "a-b", "a/b"), "both a file and a directory"),
    "decimal mode": (items("a", mode=755), "out of range"),
    "copy of no file volume": (
        workload(DATA, s.Volume("kept", persistent=s.PersistentVolumeSource("kept", copy_from="data"))),
        "no file volume",
    ),
    "variable twice as in Kubernetes": (workload(env=TWICE, substitution=s.Substitution.KUBERNETES), ""),
    "variable twice otherwise": (workload(env=TWICE), "is already set"),
    "all labels in a variable": (variable(field_ref=s.FieldReference("metadata.labels")), "is not a field"),
    "resource of no container": (
        variable(resource_field_ref=s.ResourceFieldReference("other", "limits.cpu")),
        "has no container",
    ),
    "CPUs in bytes": (variable(resource_field_ref=s.ResourceFieldReference("", "limits.cpu", "1Mi")), "is not a CPU"),
}


@pytest.mark.parametrize(("spec", "problem"), CASES.values(), ids=CASES.keys())
def test_rule(spec: s.WorkloadSpec, problem: str) -> None:
    found = validate_spec(spec)
    assert [problem in each.message for each in found] == ([True] if problem else []), found

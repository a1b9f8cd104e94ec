"""Validation of volumes, and of workloads with volumes or ordinals."""

import pytest

from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate, validate_scale
from cloudless.core.spec import Metadata, Rollout, RolloutStrategy, WorkloadType
from cloudless.resources.volume.model import VolumeSpec, validate_volume
from cloudless.testing.fakes.volume_fabric import numbered, using


@pytest.mark.parametrize(
    ("name", "spec", "paths"),
    [
        ("pg.data", VolumeSpec(16 * 2**20, "laptop"), []),
        ("Data", VolumeSpec(), ["metadata.name"]),
        ("data", VolumeSpec(-1), ["spec.size"]),
        ("data", VolumeSpec(2**20), ["spec.size"]),
        ("data", VolumeSpec(2**60), ["spec.size"]),
        ("data", VolumeSpec(node="a/b"), ["spec.node"]),
    ],
)
def test_volumes(name, spec, paths):
    assert [each.path for each in validate_volume(Metadata(name), spec)] == paths


@pytest.mark.parametrize(
    ("name", "spec", "paths"),
    [
        ("d" * 58, numbered(2, size_bytes=0), []),
        ("d" * 59, numbered(2), ["metadata.name"]),
        ("db", numbered(1001), ["spec.replicas"]),
        ("db", numbered(2, start=-1), ["spec.ordinals.start"]),
        ("db", numbered(2, partition=-1), ["spec.ordinals.partition"]),
        ("db", numbered(2, size_bytes=2**20), ["spec.volumes[0].persistent.perReplica.size"]),
        ("db", replace(numbered(0), type=WorkloadType.SYSTEM), ["spec.ordinals"]),
        ("db", replace(using("data", replicas=0), type=WorkloadType.SYSTEM), ["spec.volumes[0].persistent"]),
        ("db", replace(using("data"), rollout=Rollout(RolloutStrategy.BLUE_GREEN)), ["spec.rollout.strategy"]),
        ("db", replace(using("data"), rollout=Rollout(min_available=1)), ["spec.rollout.minAvailable"]),
        ("db", replace(numbered(2, size_bytes=0), rollout=Rollout(min_available=1)), []),
    ],
)
def test_workloads(name, spec, paths):
    assert [each.path for each in validate(*defaults.apply(Metadata(name), spec))] == paths


def test_scaling_keeps_the_limit_of_ordinals():
    assert [len(validate_scale(numbered(2), replicas)) for replicas in (1000, 1001)] == [0, 1]

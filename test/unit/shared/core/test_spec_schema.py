import dataclasses

import pytest

from cloudless.core import spec as s
from cloudless.core.spec_schema import FIELDS_OF_14, needs_schema_14


def _in_container(**fields):
    return s.WorkloadSpec(containers=(s.Container(), s.Container(**fields)))


def _in_volume(**fields):
    return s.WorkloadSpec(volumes=(s.Volume(**fields),))


HOLDERS = {
    s.RestartPolicy: lambda part: s.WorkloadSpec(restart_policy=part),
    s.WorkloadSpec: lambda part: part,
    s.Container: lambda part: s.WorkloadSpec(containers=(part,)),
    s.Resources: lambda part: _in_container(resources=part),
    s.ValueSource: lambda part: _in_container(env=(s.EnvVar(value_from=part),)),
    s.SecretKeyReference: lambda part: _in_container(env=(s.EnvVar(value_from=s.ValueSource(part)),)),
    s.SecurityContext: lambda part: _in_container(security_context=part),
    s.VolumeMount: lambda part: _in_container(volume_mounts=(part,)),
    s.Volume: lambda part: s.WorkloadSpec(volumes=(part,)),
    s.EphemeralVolume: lambda part: _in_volume(ephemeral=part),
    s.ConfigVolume: lambda part: _in_volume(config=part),
    s.SecretVolume: lambda part: _in_volume(secret=part),
    s.Placement: lambda part: s.WorkloadSpec(placement=part),
    s.Affinity: lambda part: s.WorkloadSpec(placement=s.Placement(affinity=(part,))),
    s.AntiAffinity: lambda part: s.WorkloadSpec(placement=s.Placement(anti_affinity=(part,))),
}


@pytest.mark.parametrize(("cls", "name"), [(cls, name) for cls, names in FIELDS_OF_14.items() for name in names])
def test_each_new_field_needs_the_new_schema(cls, name):
    assert not needs_schema_14(HOLDERS[cls](cls()))
    assert needs_schema_14(HOLDERS[cls](dataclasses.replace(cls(), **{name: "set"})))

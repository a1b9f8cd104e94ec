"""The table columns of configmaps."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import configmap_pb2
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

CONFIGMAP: Final = standard(
    Stub(registered("ConfigMap"), "ConfigMap", configmap_pb2),
    (
        Column("NAME", lambda configmap, _: configmap.metadata.name),
        Column("AGE", lambda configmap, at: age(configmap.created_at_ms, at.now_ms)),
    ),
)

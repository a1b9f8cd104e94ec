"""The variables, connections and settings that a namespace gives to Airflow's tasks."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from cloudless.airflow_runtime import SETTINGS, VARIABLES
from cloudless.api import rpc
from cloudless.api.v1 import configmap_pb2, secret_pb2
from cloudless.ctl.app import App
from cloudless.ctl.resources.dags.stated_settings import PREFIXES
from cloudless.errors import NotFound


@dataclass(frozen=True, slots=True)
class Stored:
    config_maps: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    secrets: Mapping[str, Any] = field(default_factory=dict)  # their records, which have no values

    def keys(self) -> dict[str, set[str]]:
        """By the name of a secret, with those of the config map of that name."""
        return {name: {*self.config_maps.get(name, ()), *self.secret_keys(name)} for name in PREFIXES}

    def secret_keys(self, name: str) -> list[str]:
        return [each.key for each in self.secrets[name].entries] if name in self.secrets else []


def read(app: App) -> Stored:
    config_maps, secrets = {}, {}
    for name in (SETTINGS, VARIABLES):
        with suppress(NotFound):
            request = configmap_pb2.GetConfigMapRequest(namespace=app.namespace, name=name)
            config_maps[name] = dict(rpc.GetConfigMap(app.client, request).configmap.spec.data)
    for name in PREFIXES:
        with suppress(NotFound):
            asked = secret_pb2.GetSecretRequest(namespace=app.namespace, name=name)
            secrets[name] = rpc.GetSecret(app.client, asked).secret
    return Stored(config_maps, secrets)


def put(app: App, stored: Stored, name: str, values: Mapping[str, bytes]) -> None:
    """Keeps the secret's other keys."""
    if name in stored.secrets:
        rpc.UpdateSecret(
            app.client, secret_pb2.UpdateSecretRequest(namespace=app.namespace, name=name, set_data=values)
        )
    else:
        request = secret_pb2.CreateSecretRequest(metadata={"namespace": app.namespace, "name": name}, data=values)
        rpc.CreateSecret(app.client, request)

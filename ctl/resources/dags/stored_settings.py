"""Reads and writes the variables, connections and settings that a namespace gives to Airflow's tasks."""

from collections.abc import Mapping
from contextlib import suppress

from cloudless.api import rpc
from cloudless.api.v1 import configmap_pb2, secret_pb2
from cloudless.ctl.app import App
from cloudless.errors import NotFound
from cloudless.resources.workflow.airflow.imports import CONFIG_MAPS, PREFIXES, Settings


def read(app: App) -> Settings:
    """Fetches those of the namespace's config maps and secrets for Airflow that exist."""
    config_maps, secrets = {}, {}
    for name in CONFIG_MAPS:
        with suppress(NotFound):
            request = configmap_pb2.GetConfigMapRequest(namespace=app.namespace, name=name)
            config_maps[name] = dict(rpc.GetConfigMap(app.client, request).configmap.spec.data)
    for name in PREFIXES:
        with suppress(NotFound):
            asked = secret_pb2.GetSecretRequest(namespace=app.namespace, name=name)
            secrets[name] = rpc.GetSecret(app.client, asked).secret
    return Settings(config_maps, secrets)


def put(app: App, stored: Settings, name: str, values: Mapping[str, bytes]) -> None:
    """Sets values in a secret, creating it if needed, and keeps its other keys."""
    if name in stored.secrets:
        rpc.UpdateSecret(
            app.client, secret_pb2.UpdateSecretRequest(namespace=app.namespace, name=name, set_data=values)
        )
    else:
        request = secret_pb2.CreateSecretRequest(metadata={"namespace": app.namespace, "name": name}, data=values)
        rpc.CreateSecret(app.client, request)

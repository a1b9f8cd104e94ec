"""Manages the ingress at which a git server reaches an app's webhook."""

from collections.abc import Iterator
from contextlib import suppress

from cloudless.api import rpc
from cloudless.api.v1 import ingress_pb2
from cloudless.core.syntax.labels import GIT_OF
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.errors import NotFound
from cloudless.resources.ingress.git_webhook import webhook_path
from cloudless.resources.ingress.hosts import is_private
from cloudless.resources.ingress.model import EXACT


def publish(app: App, name: str, host: str, *, dry_run: bool) -> None:
    """Creates or updates the webhook's ingress at `host`. Keeps a user's additions, such as `allowFrom`."""
    stored = _stored_ingress(app, name)
    if stored is not None and not _is_own(stored, name):
        raise usage(
            f"ingress {_ingress_name(name)} exists, and `app follow` did not create it", "rename it, or the app"
        )
    stored = stored or ingress_pb2.Ingress(
        metadata={"namespace": app.namespace, "name": _ingress_name(name), "labels": {GIT_OF: name}}
    )
    request = ingress_pb2.PutIngressRequest(metadata=stored.metadata, spec=stored.spec, dry_run=dry_run)
    request.spec.git_webhook = True
    del request.spec.rules[:]
    host = host.strip().lower().removeprefix("https://").removesuffix("/")
    request.spec.rules.add(host=host, path=webhook_path(app.namespace, name), path_type=EXACT)
    rpc.PutIngress(app.client, request)


def withdraw(app: App, name: str) -> None:
    """Deletes the webhook's ingress, if `app follow` created it."""
    if (stored := _stored_ingress(app, name)) is not None and _is_own(stored, name):
        rpc.DeleteIngress(
            app.client, ingress_pb2.DeleteIngressRequest(namespace=app.namespace, name=_ingress_name(name))
        )


def described(app: App, name: str) -> Iterator[str]:
    """Yields lines with the webhook's URL and the reasons why a git server may be unable to call it."""
    stored, path = _stored_ingress(app, name), webhook_path(app.namespace, name)
    if stored is None or not _is_own(stored, name) or not stored.spec.rules:
        yield f"webhook: https://COORDINATOR{path}, on the port of the setting listen.http"
        yield (
            "only a git server that trusts the fabric's CA can verify that address; polling continues either way. For "
            f"GitHub or another hosted server, run: cloudlessctl app follow {name} --webhook-host HOST"
        )
        return
    host, ports = stored.spec.rules[0].host, [address.rpartition(":")[2] for address in stored.status.https_addresses]
    yield f"webhook: https://{host}{'' if not ports or '443' in ports else ':' + ports[0]}{path}"
    if is_private(host) and not stored.spec.tls:
        yield f"{host} is a private name, so only a git server that trusts the fabric's CA can verify it"
    elif not any(cert.state == "Ready" for cert in stored.status.certificates):
        yield f"{host} gets its certificate once its DNS record points to an ingress node"
    yield from (problem.message for problem in stored.status.problems if not problem.host)
    yield f"polling continues either way; to check the route: cloudlessctl describe ingress {_ingress_name(name)}"


def _ingress_name(name: str) -> str:
    return f"{name}-git-webhook"


def _stored_ingress(app: App, name: str) -> ingress_pb2.Ingress | None:
    """Fetches the ingress of the named app's webhook, or returns None if there is none."""
    with suppress(NotFound):
        request = ingress_pb2.GetIngressRequest(namespace=app.namespace, name=_ingress_name(name))
        return rpc.GetIngress(app.client, request).ingress
    return None


def _is_own(ingress: ingress_pb2.Ingress, name: str) -> bool:
    """Returns whether an ingress is the git webhook of the named app."""
    return bool(ingress.spec.git_webhook and ingress.metadata.labels.get(GIT_OF) == name)

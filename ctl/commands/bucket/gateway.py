"""Gets an access key, and finds an S3 gateway that answers."""

import ssl
import time
from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any, Final, NamedTuple
from urllib.parse import urlsplit

import typer

from cloudless.api import rpc
from cloudless.api.v1 import bucket_pb2
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.commands.doctor import from_outside
from cloudless.ctl.output.progress import Progress
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.host.tls_clients import client_context
from cloudless.s3 import trust

Endpoint = Annotated[
    str, typer.Option("--endpoint", metavar="URL", help="URL of an S3 gateway.  [default: the first that answers]")
]

_CONNECT_TIMEOUT_S: Final = 3.0
_START_WAIT_MS: Final = 15_000  # for storage nodes; without them, the first objects would get fewer copies
_PATIENCE_MS: Final = 5_000
_POLL_S: Final = 0.25
_FILTERED: Final = (": timed out", ": No route to host", ": Network is unreachable")


class GatewayAccess(NamedTuple):
    endpoint: str
    key: Any  # a BucketKey
    secret: str
    bundle: str  # PEM; verifies the gateway
    public: bool = False  # a public CA certifies the gateway, so clients need no bundle


def obtain(app: App, request: bucket_pb2.IssueBucketKeyRequest, *, endpoint: str) -> GatewayAccess:
    """Issues the key that an IssueBucketKeyRequest describes, and returns it with a gateway's URL and CAs.

    Raises FailedPrecondition (NoGateway), Unavailable (GatewayUnreachable).
    """
    if endpoint:
        _check(endpoint)
    elif not _gateways(app).nodes and not (endpoint := _ingress_endpoint(app, request.bucket)):
        raise FailedPrecondition(
            "no node serves S3 to clients outside the fabric",
            reason="NoGateway",
            remedy=f"as an administrator, choose a node that may see all buckets' data: cloudlessctl label node NAME "
            f"{GATEWAY_LABEL}=true",
        )
    # The key comes first: gateways start with the fabric's first bucket or key.
    answer = rpc.IssueBucketKey(app.client, request)
    bundle = app.context.bundle if app.rotated is None else app.rotated.bundle_pem.decode()
    endpoint = endpoint or _reachable_endpoint(app, bundle)
    if urlsplit(endpoint).scheme == "http" or _handshake(endpoint, bundle) is None:
        return GatewayAccess(endpoint, answer.key, answer.secret_access_key, bundle)
    public = _handshake(endpoint, trust.public_cas()) is None
    return GatewayAccess(endpoint, answer.key, answer.secret_access_key, trust.with_system_cas(bundle), public)


def _check(endpoint: str) -> None:
    """Raises a usage error unless `--endpoint` is an HTTP or HTTPS URL."""
    try:
        url = urlsplit(endpoint)
        valid = url.scheme in ("http", "https") and url.hostname and url.port != 0
    except ValueError:
        valid = False
    if not valid:
        raise usage(f"--endpoint: {endpoint[:200]!r} is not a URL", "write it as https://HOST:PORT")


def _gateways(app: App) -> bucket_pb2.ListS3EndpointsResponse:
    """Fetches the namespace's S3 endpoints from the coordinator."""
    return rpc.ListS3Endpoints(app.client, bucket_pb2.ListS3EndpointsRequest(namespace=app.namespace))


def _ingress_endpoint(app: App, bucket: str) -> str:
    """Returns the HTTPS URL of an ingress that serves S3 for the bucket (for all, if none is given), or ""."""
    from cloudless.ctl.resources import Query
    from cloudless.ctl.resources.ingress.resource import STUB
    from cloudless.resources.ingress.buckets import SITE

    ingresses = STUB.items(app, Query(app.namespace))[0]
    urls = [
        f"https://{rule.host}:{address.rpartition(':')[2]}".removesuffix(":443")
        for ingress in ingresses
        for rule in ingress.spec.rules
        if rule.bucket.name in ("*", bucket or "*") and rule.bucket.mode != SITE and "*" not in rule.host
        if any((cert.host, cert.state) == (rule.host, "Ready") for cert in ingress.status.certificates)
        for address in ingress.status.https_addresses[:1]
    ]
    return min(urls, key=len, default="")  # a longer name may be BUCKET.HOST


def _reachable_endpoint(app: App, bundle: str) -> str:
    """Waits until an S3 gateway answers, and returns its URL. Raises Unavailable (GatewayUnreachable)."""
    start_ms, timeout_ms = app.clock.monotonic_ms(), app.settings.request_timeout_ms
    with Progress(app) as progress:
        while True:
            gateways, waited_ms = _gateways(app), app.clock.monotonic_ms() - start_ms
            problems = ["no gateway has reported an address"]
            if gateways.endpoints and (not gateways.starting or waited_ms >= min(_START_WAIT_MS, timeout_ms)):
                found, problems = _first_reachable(list(gateways.endpoints), bundle)
                if found:
                    return found
            # A gateway that restarts refuses connections, so waiting does not help against a firewall.
            is_filtered = all(problem.endswith(_FILTERED) for problem in problems)
            if waited_ms >= timeout_ms or is_filtered:
                step = f"see `cloudlessctl describe node {gateways.nodes[0] if gateways.nodes else 'NAME'}`"
                if is_filtered:
                    step = from_outside.how_to_open(gateways.endpoints)
                raise Unavailable(
                    f"no S3 gateway answers ({'; '.join(problems[:5])})",
                    reason="GatewayUnreachable",
                    remedy=f"{step}, or give an address that reaches it with --endpoint",
                )
            if waited_ms >= _PATIENCE_MS:  # without a terminal, the progress line is not shown
                app.note_once(f"waiting for an S3 gateway ({problems[0]})")
            progress.show("waiting for an S3 gateway")
            time.sleep(_POLL_S)


def _first_reachable(endpoints: Sequence[str], bundle: str) -> tuple[str, list[str]]:
    """Returns the first endpoint that answers, or an empty string and the problem of each."""
    from concurrent.futures import ThreadPoolExecutor

    pool, problems = ThreadPoolExecutor(8), []
    try:
        for endpoint, problem in zip(endpoints, pool.map(partial(_problem, bundle=bundle), endpoints), strict=True):
            if not problem:
                return endpoint, []
            problems.append(f"{endpoint}: {problem}")
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
    return "", problems


def _problem(endpoint: str, *, bundle: str) -> str:
    """Returns why a TLS connection to the endpoint fails, or "" if a server with a trusted certificate answers."""
    error = _handshake(endpoint, bundle)
    if isinstance(error, ssl.SSLCertVerificationError):  # loading all CAs is slow
        error = _handshake(endpoint, trust.with_system_cas(bundle))
    return getattr(error, "verify_message", "") or getattr(error, "strerror", "") or str(error or "")


def _handshake(endpoint: str, bundle: str) -> Exception | None:
    """Tries a TLS handshake with the endpoint, and returns the error, or None on success."""
    import socket

    try:
        url, context = urlsplit(endpoint), client_context(ca_pem=bundle)
        with socket.create_connection((url.hostname, url.port or 443), _CONNECT_TIMEOUT_S) as connection:
            context.wrap_socket(connection, server_hostname=url.hostname).close()
    except (OSError, ValueError) as error:
        return error
    return None

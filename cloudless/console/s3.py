"""Sends requests to the fabric's S3 gateways, signed with an access key of the user. The key never reaches the
browser."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import lru_cache
from typing import Any, Final
from urllib.parse import quote, urlencode

import aiohttp
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from yarl import URL

from cloudless.console.account import ask
from cloudless.console.exchange import Exchange
from cloudless.core.storage.bucket_access import GATEWAY_LABEL, REGION
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, PermissionDenied, Unavailable
from cloudless.host.tls_clients import client_context
from cloudless.s3 import xml_documents as s3_xml
from cloudless.s3.trust import with_system_cas

KEY_NAME: Final = "console"
_TIMEOUT: Final = aiohttp.ClientTimeout(sock_connect=5, sock_read=120)
_START_POLLS: Final = 30  # while storage nodes start, the first objects would get fewer copies
_POLL_S: Final = 0.5
_XML_BYTES_MAX: Final = 8 * 2**20
_ERRORS: Final[Mapping[int, type[CloudlessError]]] = {403: PermissionDenied, 404: NotFound, 503: Unavailable}


class _StreamingAuth(S3SigV4Auth):  # type: ignore[misc]
    def payload(self, request: object) -> str:
        return "UNSIGNED-PAYLOAD"  # TLS protects it


@asynccontextmanager
async def request(
    exchange: Exchange,
    verb: str,
    *,
    namespace: str,
    bucket: str,
    key: str = "",
    query: Mapping[str, str] | None = None,
    headers: Mapping[str, str] | None = None,
    body: AsyncIterator[bytes] | None = None,
) -> AsyncIterator[aiohttp.ClientResponse]:
    """Yields the successful response of the first gateway that accepts a connection. Raises CloudlessError."""
    endpoints, credentials = await _access(exchange, namespace, bucket)
    target = f"/{quote(bucket, safe='')}/{quote(key)}" + (f"?{urlencode(query, quote_via=quote)}" if query else "")
    connector = aiohttp.TCPConnector(ssl=_tls(exchange.host.trust_bundle()))
    problem = "no gateway has reported an address"
    async with aiohttp.ClientSession(connector=connector, timeout=_TIMEOUT, auto_decompress=False) as client:
        for endpoint in endpoints:
            signed = AWSRequest(verb, endpoint + target, headers=dict(headers or {}))
            _StreamingAuth(credentials, "s3", REGION).add_auth(signed)
            url = URL(signed.url, encoded=True)  # as it is: `..` is part of a key
            try:
                sent = client.request(verb, url, headers=dict(signed.headers), data=body, allow_redirects=False)
                async with sent as response:
                    if response.status >= 300:
                        raise await _refusal(response)
                    yield response
                    return
            except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
                problem = str(error)
            except (aiohttp.ClientError, TimeoutError) as error:
                raise Unavailable(f"the transfer broke: {error}", reason="GatewayUnreachable") from None
    raise Unavailable(
        f"no S3 gateway answers: {problem}", reason="GatewayUnreachable", remedy="run `cloudlessctl doctor`"
    )


async def read_xml(response: aiohttp.ClientResponse) -> Any:
    """Reads and parses a gateway's XML answer. A node is not trusted, so the size is bounded. Raises Unavailable."""
    data = bytearray()
    async for chunk in response.content.iter_any():
        data += chunk
        if len(data) > _XML_BYTES_MAX:
            break
    try:
        return await asyncio.to_thread(s3_xml.parse, bytes(data))
    except s3_xml.MalformedXml:
        message = f"the S3 gateway's answer (status {response.status}) is malformed"
        raise Unavailable(message, reason="GatewayUnreachable") from None


async def _refusal(response: aiohttp.ClientResponse) -> CloudlessError:
    """Converts an S3 error response to the matching `CloudlessError`."""
    error = await read_xml(response)
    code, message = error.findtext("Code", "")[:80], error.findtext("Message", "")[:500]
    return _ERRORS.get(response.status, FailedPrecondition)(message or code, reason=code)


async def _access(exchange: Exchange, namespace: str, bucket: str) -> tuple[list[str], Credentials]:
    """Issues an access key, waits briefly for the gateways to start, and returns their HTTPS endpoints and the key."""
    api = exchange.api
    await ask(api, "GetBucket", namespace=namespace, name=bucket)  # a gateway would only answer AccessDenied
    issued = await ask(api, "IssueBucketKey", namespace=namespace, all_buckets=True, name=KEY_NAME)
    for _ in range(_START_POLLS):
        gateways = await ask(api, "ListS3Endpoints", namespace=namespace)
        if not gateways.nodes:
            raise FailedPrecondition(
                "no node serves S3 to clients outside the fabric",
                reason="NoGateway",
                remedy=f"as an administrator, label a node that may see all buckets' data with {GATEWAY_LABEL}=true",
            )
        if gateways.endpoints and not gateways.starting:
            break
        await asyncio.sleep(_POLL_S)
    endpoints = [url for url in gateways.endpoints if url.startswith("https://")]
    return endpoints, Credentials(issued.key.id, issued.secret_access_key)


@lru_cache(maxsize=1)
def _tls(bundle: str) -> ssl.SSLContext:
    """Returns a client TLS context that trusts the bundle and the system's CAs."""
    return client_context(ca_pem=with_system_cas(bundle))

"""Serves the object browser, and downloads from snapshots. Bodies are streamed, and a download is always an
attachment."""

import json
import time
from contextlib import aclosing
from datetime import datetime
from typing import Any, Final
from urllib.parse import quote, unquote_plus

from aiohttp import web

from cloudless.api.v1.snapshot_files_pb2 import ReadSnapshotPathRequest
from cloudless.console import s3, sessions
from cloudless.console.exchange import Exchange, answer, check_encoding, check_length
from cloudless.console.guards import DATA_HEADERS
from cloudless.console.host import Host
from cloudless.errors import CloudlessError, InvalidArgument, PermissionDenied, Unavailable

UPLOAD_BYTES_MAX: Final = 5 * 2**30  # of one PUT in S3
KEY_BYTES_MAX: Final = 1024
LINK_S: Final = 60
_PAGE_SIZE: Final = 500
_LINK: Final = "download"


async def listing(exchange: Exchange) -> web.Response:
    """Answers with one page of the objects and folders directly below a prefix of a bucket."""
    given = exchange.request.query
    query = {"list-type": "2", "delimiter": "/", "encoding-type": "url", "max-keys": str(_PAGE_SIZE)}
    query |= {"prefix": given.get("prefix", "")}
    if given.get("pageToken"):
        query["continuation-token"] = given["pageToken"]
    place = {"namespace": exchange.namespace, "bucket": exchange.required("bucket")}
    async with s3.request(exchange, "GET", **place, query=query) as response:  # type: ignore[arg-type]
        page = await s3.read_xml(response)
    return answer(
        {
            "prefixes": [unquote_plus(prefix.text or "") for prefix in page.iterfind("CommonPrefixes/Prefix")],
            "objects": [_entry(element) for element in page.iterfind("Contents")],
            "nextPageToken": page.findtext("NextContinuationToken", ""),
        }
    )


def _entry(element: Any) -> dict[str, Any]:
    """Converts an S3 `Contents` element to a dict with key, size, modification time and ETag."""
    try:
        return {
            "key": unquote_plus(element.findtext("Key", "")),
            "size": int(element.findtext("Size", "")),
            "modifiedAtMs": int(datetime.fromisoformat(element.findtext("LastModified", "")).timestamp() * 1000),
            "etag": element.findtext("ETag", "").strip('"'),
        }
    except ValueError:
        raise Unavailable("the S3 gateway's listing is malformed", reason="GatewayUnreachable") from None


async def upload(exchange: Exchange) -> web.Response:
    """Streams the request's body, which needs a limited Content-Length, to S3; answers with the ETag."""
    request = exchange.request
    check_encoding(request)
    if request.content_length is None:
        raise InvalidArgument("an upload needs the header Content-Length", reason="LengthRequired")
    check_length(request.content_length, UPLOAD_BYTES_MAX, remedy="upload it with `cloudlessctl bucket cp`")
    headers = {"Content-Length": str(request.content_length), "Content-Type": request.content_type}
    body = request.content.iter_any()
    async with s3.request(exchange, "PUT", **_object(exchange), headers=headers, body=body) as response:
        return answer({"etag": response.headers.get("ETag", "").strip('"')})


async def delete(exchange: Exchange) -> web.Response:
    async with s3.request(exchange, "DELETE", **_object(exchange)):
        return answer({})


async def link(exchange: Exchange) -> web.Response:
    """Answers with a short-lived download link for one object, valid only with the same cookie. It stands in for the
    CSRF token, which a navigation cannot send."""
    return _link(exchange, _object(exchange))


async def snapshot_link(exchange: Exchange) -> web.Response:
    """Answers with a download link, as `link` does, for a file of a volume's snapshot, or with `archive` for a
    directory."""
    path, is_archive = exchange.required("path"), bool(exchange.request.query.get("archive"))
    return _link(
        exchange,
        {"namespace": exchange.namespace, "name": exchange.required("snapshot"), "path": path, "raw": not is_archive},
    )


def _link(exchange: Exchange, place: dict[str, object]) -> web.Response:
    """Responds with a short-lived download URL whose ticket is bound to the session."""
    text = json.dumps([exchange.credential, time.time() + LINK_S, place], ensure_ascii=False)
    ticket = sessions.seal(exchange.host.secret(), _LINK, sessions.cookie(exchange.request, sessions.SESSION), text)
    return answer({"url": f"/console/download?ticket={ticket}"})


async def download(host: Host, request: web.BaseRequest) -> web.StreamResponse:
    """Checks the link's ticket, and streams the object or snapshot path as an attachment."""
    cookie = sessions.cookie(request, sessions.SESSION)
    text = sessions.unseal(host.secret(), _LINK, cookie, request.query.get("ticket", ""))
    credential, expires_at_s, place = json.loads(text or '["", 0, {}]')
    if time.time() > expires_at_s:
        raise PermissionDenied(
            "the link has expired, or belongs to another login", reason="LinkExpired", remedy="download it again"
        )
    exchange = Exchange(request, host, credential, await host.api(request, credential))
    name = place.get("key", place.get("path")).rstrip("/").rpartition("/")[2] or place.get("name", "object")
    name = quote(name if place.get("raw", True) else f"{name}.tar", safe="")
    saved = {"Content-Type": "application/octet-stream", "Content-Disposition": f"attachment; filename*=UTF-8''{name}"}
    response = web.StreamResponse(headers={**DATA_HEADERS, **saved})
    try:
        await (_send_object if "key" in place else _send_snapshot_path)(exchange, place, response)
    except CloudlessError:
        if not response.prepared:
            raise
        if request.transport is not None:
            request.transport.abort()  # the browser then reports a failed download
    return response


async def _send_object(exchange: Exchange, place: dict[str, Any], response: web.StreamResponse) -> None:
    """Streams the S3 object's body into the response, with its length."""
    async with s3.request(exchange, "GET", **place) as stored:
        response.content_length = stored.content_length
        await response.prepare(exchange.request)
        async for chunk in stored.content.iter_any():
            await response.write(chunk)


async def _send_snapshot_path(exchange: Exchange, place: dict[str, Any], response: web.StreamResponse) -> None:
    """Streams a snapshot's path into the response, and tolerates an error about damaged files."""
    request = ReadSnapshotPathRequest(**place, exact=True)
    try:
        async with aclosing(exchange.api.stream("ReadSnapshotPath", request)) as messages:
            async for message in messages:
                await response.prepare(exchange.request)
                await response.write(message.data)
    except CloudlessError as error:
        if error.reason != "FilesDamaged":  # then the archive is whole, and a browser would discard a failed download
            raise


def _object(exchange: Exchange) -> dict[str, Any]:
    """Returns the namespace, bucket and key that the request's query names. Raises InvalidArgument."""
    key = exchange.required("key")
    if len(key.encode()) > KEY_BYTES_MAX:
        raise InvalidArgument(f"a key may have {KEY_BYTES_MAX} bytes", reason="KeyTooLong")
    return {"namespace": exchange.namespace, "bucket": exchange.required("bucket"), "key": key}

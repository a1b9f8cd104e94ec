"""Serves a bucket as a static site, and configures its index and error pages."""

import mimetypes
from collections.abc import Iterable
from typing import Final
from urllib.parse import quote

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.operations import buckets, conditions, read
from cloudless.agent.storage.s3.request import Request, parse_request, wire_bytes
from cloudless.api.v1.bucket_pb2 import BucketWebsite
from cloudless.errors import CloudlessError
from cloudless.resources.bucket.model import ERROR_PAGE, INDEX_PAGE

_ROOT: Final = "WebsiteConfiguration"
_ABSENT: Final = ("NoSuchKey", "AccessDenied", "KeyTooLongError")


async def get(call: Call) -> None:
    spec = await buckets.spec_of(call)
    if not spec.HasField("website"):
        raise S3Error("NoSuchWebsiteConfiguration", "the bucket has no website configuration")
    error = {"Key": spec.website.error_page} if spec.website.error_page else None
    await call.reply(
        _ROOT, {"IndexDocument": {"Suffix": spec.website.index_page or INDEX_PAGE}, "ErrorDocument": error}
    )


async def put(call: Call) -> None:
    """Sets the bucket's index and error pages from the body, and keeps its single-page setting."""
    document = await call.parse_body(lambda data: documents.parse(data, _ROOT, "IndexDocument", "ErrorDocument"))
    pages = BucketWebsite(
        index_page=document.node("IndexDocument", "Suffix").text("Suffix"),
        error_page=document.node("ErrorDocument", "Key").text("Key", ""),
        single_page=(await buckets.spec_of(call)).website.single_page,  # S3 has no such setting
    )
    await buckets.configure(call, "website", pages)
    await call.exchange.send()


async def delete(call: Call) -> None:
    """Removes the bucket's website configuration, and replies with status 204."""
    await buckets.configure(call, "website", None)
    await call.exchange.send(204)


def parse(method: str, target: str, fields: Iterable[tuple[str, str]], *, bucket: str) -> Request:
    """Parses a site request into a request for a key of `bucket`. The query belongs to the page's scripts. It stays in
    `raw_path`, only for redirects. Raises S3Error."""
    path = target.partition("?")[0]
    # The proxy does not take %2F for a separator, so it would lead around a protected route for a directory.
    if not path.startswith("/") or "%2f" in path.lower():
        raise S3Error("InvalidURI", "the path must start with /, and must not contain %2F")
    request = parse_request(method, f"/{bucket}{path}", fields, ())
    request.raw_path = target
    return request


async def serve(call: Call) -> None:
    """Responds with the site's object, index page, redirect, single-page fallback or error page."""
    request = call.request
    if request.method not in ("GET", "HEAD"):
        raise S3Error("MethodNotAllowed", "a static site can only be read", {"Allow": "GET, HEAD"})
    pages, key = (await call.bucket()).record.spec.website, request.key
    index, is_directory = pages.index_page or INDEX_PAGE, key[-1:] in ("", "/")
    wanted = conditions.parse_range(request.headers.get("range", ""))
    if found := await _find(call, key + index if is_directory else key, wanted):
        await read.send(found, wanted)
    elif not is_directory and await _find(call, f"{key}/{index}"):
        await call.exchange.send(302, {"Location": _with_slash(request)})
    elif pages.single_page and (found := await _find(call, index)):
        await read.send(found, None)
    elif found := await _find(call, pages.error_page.lstrip("/") or ERROR_PAGE):
        request.headers.clear()  # its conditions are about another page
        found.record.attributes.headers["cache-control"] = "no-cache"
        await read.send(found, None, status=404)
    else:
        await call.exchange.send(404, {"Content-Type": "text/plain"}, b"404 Not Found\n")


def _with_slash(request: Request) -> str:
    """Returns the redirect target with a slash appended. It is relative: the ingress may have removed a prefix."""
    _, mark, query = request.raw_path.partition("?")
    return f"./{quote(request.key.rpartition('/')[2])}/{mark}" + quote(wire_bytes(query), safe="%/:?@!$&'()*+,;=")


async def _find(call: Call, key: str, wanted: tuple[int, int] | None = None) -> read.Found | None:
    """Finds an object and guesses its type if it has none. Returns None if it is missing or private."""
    start, stop = wanted or (0, 0)
    try:
        found = await read.find(
            call, await call.bucket(), key=key, version_id="", with_extents=True, start=start, stop=stop
        )
    except (S3Error, CloudlessError) as error:
        if (error.code if isinstance(error, S3Error) else error.reason) in _ABSENT:
            return None
        raise
    headers = found.record.attributes.headers
    if not headers.get("content-type"):  # SDKs send no type unless they are given one
        kind, encoding = mimetypes.guess_type(f"/{quote(key)}")
        if kind and not encoding:
            headers["content-type"] = kind
    return found

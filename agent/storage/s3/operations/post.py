"""Implements PostObject: an upload from a form, whose fields stand for the headers of a PutObject."""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Final
from urllib.parse import quote, urlencode

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.operations import attributes, tagging, write
from cloudless.agent.storage.s3.request import Request, check_names, wire_bytes

_SIGNATURE: Final = ("x-amz-algorithm", "x-amz-credential", "x-amz-signature")
_HEADERS: Final = (*attributes.STANDARD_HEADERS, "content-md5")
_ANSWER: Final = ("success_action_redirect", "redirect", "success_action_status")


def as_request(request: Request, fields: Mapping[str, str]) -> Request:
    """Converts a form's fields into a request, without its own headers, which no signature covers. Raises S3Error."""
    if not (key := fields.get("key")):
        raise S3Error("InvalidArgument", "the form needs a field named key before its file")
    check_names(bucket=request.bucket, key=key)
    headers = {
        name: value
        for name, value in fields.items()
        if value and (name in _HEADERS or (name.startswith("x-amz-") and name not in _SIGNATURE))
    }
    headers["host"] = request.headers.get("host", "")
    if fields.get("acl"):
        headers["x-amz-acl"] = fields["acl"]
    if fields.get("tagging"):
        tags = tagging.parse_tags(fields["tagging"].encode(), attributes.OBJECT_TAGS_MAX)
        headers["x-amz-tagging"] = urlencode([(tag.key, tag.value) for tag in tags])
    return replace(request, key=key, headers=headers, query={name: fields.get(name, "") for name in _ANSWER})


async def post_object(call: Call) -> None:
    """Stores the form's file, and replies with the redirect or the status that the form asks for."""
    request, headers = call.request, await write.store_object(call)
    redirect, status = request.query[_ANSWER[0]] or request.query[_ANSWER[1]], request.query[_ANSWER[2]]
    if re.match("https?://", redirect):
        base, mark, fragment = redirect.partition("#")
        result = urlencode({"bucket": request.bucket, "key": request.key, "etag": headers["ETag"]})
        location = _escaped(f"{base}{'&' if '?' in base else '?'}{result}{mark}{fragment}")
        await call.exchange.send(303, headers | {"Location": location})
        return
    bucket_url = f"{call.exchange.scheme}://{request.headers['host']}{request.raw_path.rstrip('/')}"
    headers["Location"] = f"{_escaped(bucket_url)}/{quote(request.key)}"
    if status == "201":
        fields = {
            "Location": headers["Location"],
            "Bucket": request.bucket,
            "Key": request.key,
            "ETag": headers["ETag"],
        }
        await call.exchange.send_xml(documents.render("PostResponse", fields), headers, 201)
    else:
        await call.exchange.send(200 if status == "200" else 204, headers)


def _escaped(url: str) -> str:
    return quote(wire_bytes(url), safe="%/:?#[]@!$&'()*+,;=")

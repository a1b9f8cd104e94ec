"""Turns a request into a call: by its signature, by the signed policy of its form, or as a public read."""

from dataclasses import dataclass
from typing import Final

from cloudless.agent.storage.s3 import form_policy, routes, signature
from cloudless.agent.storage.s3.body import Body
from cloudless.agent.storage.s3.call import Backend, Call
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.exchange import Exchange
from cloudless.agent.storage.s3.operations import post
from cloudless.agent.storage.s3.request import Request
from cloudless.agent.storage.s3.via import Via
from cloudless.core.storage.bucket_access import ANONYMOUS_KEY, SITE_KEY
from cloudless.resources.bucket.public import not_public
from cloudless.resources.ingress.buckets import SITE

_READS: Final = ("GET", "HEAD")
_PUBLIC: Final = ("GetObject", "HeadObject", "ListObjects", "ListObjectsV2", "HeadBucket", "GetBucketLocation")


@dataclass(slots=True)
class Authorization:
    backend: Backend
    exchange: Exchange
    request: Request
    via: Via | None
    now_ms: int

    async def decide(self) -> tuple[Call, routes.Route]:
        """Authorizes the request, and returns its call and route. Raises S3Error or CloudlessError."""
        if self.via is not None and self.via.mode == SITE:
            return await self._authorize_unsigned(SITE_KEY), routes.WEBSITE
        if signature.is_signed(self.request):
            return await self._authorize_signed()
        if not self.request.bucket:
            raise not_public()
        route = routes.select(self.request)
        if route.run is post.post_object:
            return await self._authorize_form(), route
        call = await self._authorize_unsigned(ANONYMOUS_KEY)
        if route.name not in _PUBLIC:
            raise not_public()
        if any(name.startswith("response-") for name in self.request.query):  # it could turn a picture into a page
            raise S3Error("InvalidRequest", "only a signed request may override response headers")
        return call, route

    async def _authorize_signed(self) -> tuple[Call, routes.Route]:
        """Verifies the request's signature, and returns its call and the route of its operation."""
        request = self.request
        claim = signature.read_claim(request, self.now_ms)
        key = await self.backend.access.key(claim.key_id, self.exchange.client)
        signatures = signature.verify(request, claim, key.secret_access_key)
        route = routes.select(request)
        if route.run is post.post_object:
            raise S3Error("InvalidArgument", "a form upload has its signature in the form, not in a header or the URL")
        body = Body(routes.body_headers(route, request), signatures, self.exchange.receive)
        return self._call(body, key_id=claim.key_id, namespace=key.namespace, read_only=key.read_only), route

    async def _authorize_unsigned(self, key_id: str) -> Call:
        """Returns a call without a body for anonymous access, and raises unless the bucket is public."""
        name, client = self.request.bucket, self.exchange.client
        opened = await self.backend.access.public_bucket(key_id=key_id, name=name, client=client)
        body = Body({"content-length": "0"}, None, self.exchange.receive)
        return self._call(body, key_id=key_id, namespace=opened.record.metadata.namespace)

    async def _authorize_form(self) -> Call:
        """Verifies a form upload's signature and policy, and returns a call whose body is its file."""
        from cloudless.agent.storage.s3.form import Form  # most gateways never need its library

        form = Form(self.request.headers.get("content-type", ""), self.exchange.receive)
        fields = await form.fields()
        if "policy" not in fields:
            raise S3Error("AccessDenied", "the form needs a signed policy, and its file must be the last field")
        claim = signature.form_claim(fields)
        key = await self.backend.access.key(claim.key_id, self.exchange.client)
        signature.verify_form(claim, policy=fields["policy"], secret=key.secret_access_key)
        self.request = post.as_request(self.request, fields)
        sizes = form_policy.check(fields, bucket=self.request.bucket, now_ms=self.now_ms)
        routes.check_headers(self.request.headers)
        body = Body(self.request.headers, None, lambda: form.file_piece(sizes))
        return self._call(body, key_id=claim.key_id, namespace=key.namespace, read_only=key.read_only)

    def _call(self, body: Body, *, key_id: str, namespace: str, read_only: bool = False) -> Call:
        """Checks the request against the key's access, the ingress and the expected owner, and builds its call."""
        request = self.request
        if read_only and request.method not in _READS:
            raise S3Error("AccessDenied", "the access key is read-only")
        if self.via is not None:
            self.via.check(namespace=namespace)
        for header in ("x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"):
            if request.headers.get(header, namespace) != namespace:
                raise S3Error("AccessDenied", f"{header} is not the namespace of the bucket")
        if request.headers.get(routes.ENCRYPTION_HEADER) == "AES256":
            self.exchange.headers[routes.ENCRYPTION_HEADER] = "AES256"
        # A large body cannot be encrypted a second time, so its bucket's key must not come from the cache.
        fresh = request.method not in (*_READS, "DELETE") and not body.small
        return Call(self.backend, self.exchange, request, body, key_id, namespace, fresh, via=self.via)

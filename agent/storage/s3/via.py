"""Describes the ingress route through which a request came."""

import hmac
from collections.abc import Callable
from typing import NamedTuple

from cloudless.agent.storage.ingress_link import HEADER
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.resources.ingress.buckets import ALL


class Via(NamedTuple):
    mode: str
    namespace: str
    bucket: str
    domain: str  # below which host names are buckets
    scheme: str
    client: str

    def serves(self, bucket: str) -> bool:
        return self.bucket in (ALL, bucket)

    def check(self, *, bucket: str = "", namespace: str = "") -> None:
        """Raises AccessDenied unless the route serves this bucket and namespace."""
        if bucket and not self.serves(bucket):
            raise S3Error("AccessDenied", f"this endpoint serves only bucket {self.bucket}, at /{self.bucket}/KEY")
        if namespace not in ("", self.namespace):
            raise S3Error("AccessDenied", "this endpoint serves the buckets of another namespace")


class ViaReader:
    def __init__(self, read_token: Callable[[], str]) -> None:
        self._read_token, self._token = read_token, ""

    def read(self, header: str) -> Via:
        """Parses the ingress header. Raises S3Error unless the node's proxy has set it."""
        token, *fields = header.split(" ")
        if not self._is_valid(token):
            self._token = self._read_token()  # the agent creates it for the first route
        if not self._is_valid(token) or len(fields) != len(Via._fields):
            raise S3Error("AccessDenied", f"only the ingress proxy may send {HEADER}")
        return Via(*fields)

    def _is_valid(self, token: str) -> bool:
        return bool(token) and token.isascii() and hmac.compare_digest(token, self._token)

"""Implements what both clients share: finding the fabric and the credential, and the transport's settings."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, Self

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.client._calls.findings import warn_of
from cloudless.client._calls.routing import Router, closed_error
from cloudless.client._calls.steps import milliseconds
from cloudless.contexts import Context
from cloudless.errors import InvalidArgument
from cloudless.identity import bearer

TIMEOUT_S: Final = 30.0
# Contexts that are not from the contexts file. Their addresses may be a relay or a proxy, so they are never replaced.
_FIXED: Final = ("environment", "token")


class Connection:
    def __init__(self, context: Context, *, namespace: str = "", timeout_s: float = TIMEOUT_S) -> None:
        """Connects with the first call. `namespace` replaces the context's default; `timeout_s` bounds each unary call,
        including its retries."""
        if not context.coordinators:
            raise InvalidArgument(f"context {context.name!r} lists no coordinators", reason="BadContext")
        self._context = context
        self._namespace = namespace or context.namespace
        self._timeout_s = timeout_s

    @classmethod
    def from_context(
        cls,
        name: str = "",
        *,
        config_file: str | os.PathLike[str] | None = None,
        namespace: str = "",
        timeout_s: float = TIMEOUT_S,
    ) -> Self:
        """Returns a client for the context that `cloudlessctl` would use, including its environment variables. In a
        replica with a service account, that is the account. Raises NotFound, InvalidArgument."""
        environment = os.environ
        path = contexts.default_path(environment) if config_file is None else Path(config_file).expanduser()
        context = contexts.select(
            lambda: contexts.load(path),
            # A file that the program names is not overridden by another fabric's address and token.
            {} if config_file is not None and environment.get("CLOUDLESS_API") else environment,
            name=name or environment.get("CLOUDLESS_CONTEXT", ""),
        )
        return cls(context, namespace=namespace or environment.get("CLOUDLESS_NAMESPACE", ""), timeout_s=timeout_s)

    @classmethod
    def from_token(
        cls,
        coordinators: str | Sequence[str],
        token: str | os.PathLike[str],
        *,
        ca_file: str | os.PathLike[str],
        trust_domain: str = "cloudless.local",
        namespace: str = "default",
        timeout_s: float = TIMEOUT_S,
    ) -> Self:
        """Returns a client that authenticates with a token. `coordinators` are HOST:PORT addresses. `token` is a bearer
        token, or the `Path` of a file that is read for each call. `ca_file` holds the output of `cloudlessctl cluster
        ca bundle`. Raises InvalidArgument."""
        try:
            with Path(ca_file).expanduser().open("rb") as file:
                bundle = file.read(contexts.MAX_BYTES).decode("latin-1")
        except OSError as error:
            raise InvalidArgument(
                f"cannot read ca_file: {error.strerror}",
                reason="BadContext",
                remedy="give a file with the output of `cloudlessctl cluster ca bundle`",
            ) from None
        addresses = coordinators.replace(",", " ").split() if isinstance(coordinators, str) else coordinators
        context = Context(
            "token",
            tuple(addresses),
            trust_domain,
            namespace,
            bundle=bundle,
            token=bearer.checked(token, "the token argument") if isinstance(token, str) else "",
            token_file="" if isinstance(token, str) else os.fspath(token),
        )
        return cls(context, timeout_s=timeout_s)

    @property
    def namespace(self) -> str:
        """Returns the namespace of calls that name none."""
        return self._namespace

    def __repr__(self) -> str:
        return f"<{type(self).__name__} context={self._context.name!r} namespace={self._namespace!r}>"

    def _transport_options(self) -> dict[str, Any]:
        """Returns the transport's keyword arguments: credentials, clock, timeout and callbacks."""
        return {
            "credentials": self._context.credentials(),
            "clock": SystemClock(),
            "timeout_ms": milliseconds(self._timeout_s),
            "on_learnt": None if self._context.name in _FIXED else lambda _: None,
            "on_finding": warn_of,
        }

    def _with_token(self, token: str, router: Router) -> Self:
        """Returns a client of the same fabric with another credential."""
        if router.closed:
            raise closed_error()
        context = self._context.with_token(bearer.checked(token, "the token argument"))
        return type(self)(dataclasses.replace(context, coordinators=router.addresses), timeout_s=self._timeout_s)

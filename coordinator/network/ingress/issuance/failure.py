"""The failure of an attempt to get a certificate by ACME."""

from __future__ import annotations

from typing import Final

_TEXT_MAX: Final = 600


class AcmeFailure(Exception):
    """`order_lost`: the order cannot succeed any more. `retry_after_ms`: the delay that the CA asked for."""

    def __init__(self, message: str, remedy: str, *, order_lost: bool = False, retry_after_ms: int = 0) -> None:
        self.message = "".join(c if c.isprintable() else " " for c in message[:_TEXT_MAX])
        super().__init__(self.message)
        self.remedy = remedy
        self.order_lost = order_lost
        self.retry_after_ms = retry_after_ms

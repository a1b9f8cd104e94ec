"""Defines the error of a failed attempt to get a certificate by ACME."""

from typing import Final

_TEXT_MAX: Final = 600


class AcmeFailure(Exception):
    """Reports a failed ACME attempt. `order_lost` means that the order cannot succeed any more, and `retry_after_ms` is
    the delay that the CA asked for."""

    def __init__(self, message: str, remedy: str, *, order_lost: bool = False, retry_after_ms: int = 0) -> None:
        self.message = "".join(char if char.isprintable() else " " for char in message[:_TEXT_MAX])
        super().__init__(self.message)
        self.remedy = remedy
        self.order_lost = order_lost
        self.retry_after_ms = retry_after_ms

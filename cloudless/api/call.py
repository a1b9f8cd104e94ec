"""Defines the step that makes a unary call. It has its own module, so that the CLI starts without building it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True, repr=False)  # a request may hold secret values
class Call:
    """Describes a unary call, with retries. The step's result is the response."""

    service: str
    method: str
    request: Any
    write: bool = False
    at_most_once: bool = False

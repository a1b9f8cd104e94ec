"""Describes one attempt as an executor sees it. An executor returns the output, or raises `Failed`."""

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final
from urllib.parse import quote, quote_plus

REDACTED: Final = "[redacted]"
INVALID_REQUEST: Final = "InvalidRequest"
_SECRET_CHARS_MIN: Final = 4  # shorter values occur in any text, and the gaps would reveal them


class Failed(Exception):
    """Signals a failed attempt. `permanent`: a retry would fail too. `incident`: an operator must act. `delay_ms`
    replaces the backoff."""

    def __init__(
        self,
        code: str,
        message: str,
        *,
        permanent: bool = False,
        incident: bool = False,
        delay_ms: int = 0,
        business_payload: str = "",
    ) -> None:
        super().__init__(message)
        self.code, self.message = code, message
        self.permanent, self.incident, self.delay_ms = permanent, incident, delay_ms
        self.business_payload = business_payload  # JSON; makes it a business error


@dataclass
class Task:
    """Holds one attempt, with its `secrets` by purpose. The executor writes into `info` what the history records, also
    of a failure."""

    input: Mapping[str, Any]
    key: str
    attempt: int = 1
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)
    info: dict[str, Any] = field(default_factory=dict)

    @cached_property
    def _forms(self) -> list[str]:
        """Returns each secret's plain, URL-encoded, JSON-escaped and base64 forms, longest first."""
        forms = set()
        for value in self.secrets.values():
            if len(value) >= _SECRET_CHARS_MIN:
                encoded = base64.b64encode(value.encode()).decode().rstrip("=")
                forms |= {value, quote(value, safe=""), quote_plus(value), json.dumps(value)[1:-1], encoded}
        return sorted(forms, key=lambda form: (-len(form), form))

    def redacted(self, value: Any) -> Any:
        """Returns a JSON value without the secrets, which a server may have echoed. Apply it before cutting text."""
        if not self._forms or value is None or isinstance(value, bool):
            return value
        if isinstance(value, dict):
            return {self.redacted(name): self.redacted(item) for name, item in value.items()}
        if isinstance(value, list):
            return [self.redacted(item) for item in value]
        text = original = str(value)
        for form in self._forms:
            text = text.replace(form, REDACTED)
        return value if text == original else text

"""Translates the user's settings of pip into variables of uv, which reads none of them.

They may hold passwords, so they never become arguments.
"""

from __future__ import annotations

import ast
import os
import subprocess
import sys
from pathlib import Path
from typing import Final

_SECTIONS: Final = ("global", "install", ":env:")  # a later one overrides
_VARIABLES: Final = {
    "index-url": "UV_DEFAULT_INDEX",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "constraint": "UV_CONSTRAINT",
    "trusted-host": "UV_INSECURE_HOST",
    "client-cert": "SSL_CLIENT_CERT",
}


class PipSettings:
    """Holds the settings of pip's files and variables, as pip reports them."""

    def __init__(self) -> None:
        command = [sys.executable, "-I", "-m", "pip", "config", "list"]
        lines = subprocess.run(command, input="", capture_output=True, text=True, errors="replace").stdout.splitlines()
        listed = [line.partition("=") for line in lines]
        self._values = {
            name.partition(".")[2]: str(ast.literal_eval(value)).strip()
            for section in _SECTIONS
            for name, _, value in listed
            if name.startswith(f"{section}.")
        }

    def is_on(self, name: str) -> bool:
        return self._values.get(name, "").lower() in ("1", "true", "yes", "on", "y", "t")

    def environment(self, directory: Path, *, has_own_index: bool) -> dict[str, str]:
        """Returns the environment for uv in `directory`. The user's own variables of uv take precedence, and so does
        an index that the requirements name."""
        values = self._values
        found = {variable: " ".join(values.get(name, "").split()) for name, variable in _VARIABLES.items()}
        if has_own_index or "UV_INDEX_URL" in os.environ:
            del found["UV_DEFAULT_INDEX"]
        links = values.get("find-links", "").split()
        # pip skips a directory that does not exist, and uv fails.
        found["UV_FIND_LINKS"] = ",".join(link for link in links if "://" in link or (directory / link).exists())
        found["UV_HTTP_TIMEOUT"] = values.get("timeout", values.get("default-timeout", "")).partition(".")[0]
        found["UV_PRERELEASE"] = "allow" if self.is_on("pre") else ""
        found["UV_KEYRING_PROVIDER"] = "subprocess" if values.get("keyring-provider") == "subprocess" else ""
        bundle = values.get("cert") or os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE", "")
        stated = {"SSL_CERT_DIR" if os.path.isdir(bundle) else "SSL_CERT_FILE": bundle}
        stated |= dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY"), values.get("proxy", ""))
        return _non_empty(found) | dict(os.environ) | _non_empty(stated)


def _non_empty(variables: dict[str, str]) -> dict[str, str]:
    return {name: value for name, value in variables.items() if value}

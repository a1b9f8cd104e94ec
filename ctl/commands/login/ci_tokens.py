"""Gets the ID token of the CI job in which `cloudlessctl` runs."""

import http.client
import json
import urllib.request
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlencode

from cloudless.ctl.arguments import usage
from cloudless.errors import Unavailable
from cloudless.host.tls_clients import client_context

_TIMEOUT_S: Final = 60
_ANSWER_BYTES_MAX: Final = 64 * 1024


def of_job(environment: Mapping[str, str], *, audience: str) -> str:
    """Returns the job's ID token, from CLOUDLESS_ID_TOKEN or from GitHub Actions."""
    if token := environment.get("CLOUDLESS_ID_TOKEN", "").strip():
        return token.encode("ascii", "replace").decode()
    url, bearer = (environment.get(f"ACTIONS_ID_TOKEN_REQUEST_{name}", "") for name in ("URL", "TOKEN"))
    if url and bearer:
        return _from_github(url + ("&" if "?" in url else "?") + urlencode({"audience": audience}), bearer=bearer)
    if environment.get("GITHUB_ACTIONS"):
        remedy = "add `permissions: {id-token: write}` to the job; a pull request from a fork never gets it"
    else:
        remedy = f"set CLOUDLESS_ID_TOKEN; on GitLab, with `id_tokens: {{CLOUDLESS_ID_TOKEN: {{aud: {audience}}}}}`"
    raise usage("this job has no ID token", remedy)


def _from_github(url: str, *, bearer: str) -> str:
    """Fetches the job's ID token from GitHub Actions, and raises Unavailable on any failure."""
    try:
        request = urllib.request.Request(url)  # noqa: S310 (the runner's own URL)
        request.add_unredirected_header("Authorization", f"Bearer {bearer}")
        with urllib.request.urlopen(request, timeout=_TIMEOUT_S, context=client_context()) as answer:  # noqa: S310
            return str(json.loads(answer.read(_ANSWER_BYTES_MAX))["value"])
    except (OSError, http.client.HTTPException, ValueError, KeyError, TypeError) as error:
        cause = str(error) if isinstance(error, OSError) else type(error).__name__  # others may quote a token
        raise Unavailable(
            f"GitHub Actions gave the job no ID token: {cause}",
            reason="ProviderUnreachable",
            remedy="run the job again",
        ) from None

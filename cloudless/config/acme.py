"""Settings of the ACME client, which gets the certificates of ingresses."""

from __future__ import annotations

import dataclasses
from pathlib import Path

from cloudless.config import kinds
from cloudless.config.fields import setting


@dataclasses.dataclass(frozen=True)
class AcmeConfig:
    """Certificates for the public names of ingresses. The leader's settings apply, so use the same everywhere."""

    directory_url: str = setting(
        "",
        "Directory of the ACME CA, such as https://acme-v02.api.letsencrypt.org/directory; empty: no CA is contacted.",
        kinds.OPTIONAL_HTTPS_URL,
    )
    agree_to_terms: bool = setting(False, "You agree to the CA's terms of service; nothing is ordered without this.")
    contact: str = setting("", "Email address of the account, for notices from the CA; optional.")
    ca_file: Path = setting(Path(), "CA certificates that verify the directory (PEM); empty: public CAs.", kinds.FILE)
    eab_key_id: str = setting("", "Key id for external account binding, if the CA requires it.")
    eab_key_file: Path = setting(Path(), "File with the HMAC key (base64url) for external account binding.", kinds.FILE)
    retry_ms: int = setting(
        120_000, "Delay after a name's first failure; it doubles up to an hour. Less can exceed a public CA's limits."
    )

"""Validates, seals and opens the secret part of a channel. No error of this module quotes it."""

import base64
import json
import os
import re
from dataclasses import asdict, dataclass
from typing import Final
from urllib.parse import urlsplit

from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.table import master_key_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.notifications.channels.state import key_name, no_channel
from cloudless.core.access.master_key import SealedKey
from cloudless.errors import InvalidArgument
from cloudless.notifications.services import HEARTBEAT, SERVICES, WEBHOOK, service_of

URL_CHARS_MAX: Final = 2048
SECRET_PREFIX: Final = "whsec_"  # noqa: S105


@dataclass(frozen=True, slots=True, repr=False)
class Target:
    url: str
    signing_secret: str = ""  # only of a webhook


def new_signing_secret() -> str:
    return SECRET_PREFIX + base64.b64encode(os.urandom(32)).decode()


def seal(state: State, envelope: Envelope, name: str, target: Target) -> SealedKey:
    """Encrypts the target under the current master key, as the channel's sealed key."""
    plain = json.dumps(asdict(target)).encode()
    return envelope.seal_key(plain, name=key_name(name), namespace="", master_key=master_key_of(state))


def target_of(state: State, envelope: Envelope, name: str) -> Target:
    """Decrypts a channel's URL and signing secret. Raises NotFound, Unavailable (MasterKeyUnavailable) and Corrupt."""
    if (sealed := sealed_keys.find(state, key_name(name))) is None:
        raise no_channel(name)
    fields = json.loads(envelope.open_key(sealed))
    return Target(fields["url"], fields["signing_secret"])


def service_name(url: str, *, heartbeat: bool) -> str:
    """Validates a channel's URL, and returns the name of its service. Raises InvalidArgument (BadChannelUrl)."""
    if len(url) > URL_CHARS_MAX:
        raise bad_url(f"the URL has {len(url)} characters", f"use at most {URL_CHARS_MAX}")
    if not url.isprintable() or " " in url:
        raise bad_url("the URL contains a space or a control character", "percent-encode it, such as %20")
    service, is_http = service_of(url), re.match("https?://", url, re.IGNORECASE)
    if heartbeat and (service or not is_http):
        raise bad_url("a heartbeat needs the HTTP URL of a monitor", "use one from Healthchecks or Uptime Kuma")
    if service is None and not is_http:
        schemes = ", ".join(f"{known.name} ({known.example})" for known in SERVICES)
        raise bad_url("the URL is not of a supported service", f"use {schemes}, or an HTTP URL for a webhook")
    return HEARTBEAT if heartbeat else service.name if service else WEBHOOK


def host_of(url: str) -> str:
    """Returns the host name of an HTTP URL. Raises InvalidArgument (BadChannelUrl)."""
    try:
        parts = urlsplit(url)
        if parts.hostname and parts.port != 0:
            return parts.hostname.encode("idna").decode()
    except ValueError:
        pass
    raise bad_url("the URL has no valid host and port", "use https://HOST/PATH")


def bad_url(cause: str, remedy: str) -> InvalidArgument:
    return InvalidArgument(cause, reason="BadChannelUrl", remedy=remedy)

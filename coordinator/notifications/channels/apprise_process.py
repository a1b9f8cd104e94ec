"""Checks a URL with Apprise, and sends one message to it. Reads a JSON request, and prints a JSON answer.

Apprise blocks, and takes tens of megabytes. In a process of its own it can be killed, and costs an idle coordinator
nothing. The request has `url`, and for a message `title`, `body` and `type`. The answer has `address` or `cause`.
"""

import importlib
import json
import logging
import os
import re
import signal
import ssl
import sys
from typing import Any, Final

from apprise import AppriseAsset, NotifyFormat, NotifyType

from cloudless.coordinator.notifications.channels.failures import cause_of_error, cause_of_status
from cloudless.notifications.services import Service, service_of

_LIFETIME_S: Final = 60  # in case the coordinator dies and cannot kill it
_SOCKET_TIMEOUT_S: Final = 15
_DISCORD_SUPPRESS_EMBEDS: Final = 4
_ENCODE: Final = "; in a password, percent-encode / as %2F, ? as %3F, # as %23, & as %26 and ; as %3B"
# The format in which `text.literal` writes, where it is not plain text.
_FORMATS: Final = {"telegram": NotifyFormat.HTML, "teams": NotifyFormat.MARKDOWN, "googlechat": NotifyFormat.MARKDOWN}
_SETTINGS: Final[dict[str, dict[str, Any]]] = {
    "discord": {"flags": _DISCORD_SUPPRESS_EMBEDS},
    "telegram": {"detect_owner": False},  # it would send to whoever wrote to the bot first
    "slack": {"include_footer": False},
}


class _Refused(Exception):
    pass


class _Failures(logging.Handler):
    """Captures the cause of a failure from Apprise's log, because Apprise returns only True or False."""

    def __init__(self) -> None:
        super().__init__()
        self.warned, self.cause = False, ""

    def emit(self, record: logging.LogRecord) -> None:
        """Notes any warning, and takes the first failure's cause from an OSError or an HTTP status."""
        self.warned |= record.levelno >= logging.WARNING
        if self.cause:
            return
        if isinstance(error := sys.exception(), OSError):  # includes the errors of requests and smtplib
            self.cause = cause_of_error(error)
        elif record.levelno >= logging.WARNING and (status := re.search(r"error=([3-5]\d\d)", record.getMessage())):
            self.cause = cause_of_status(int(status[1]))


def _with_encoded_login(url: str) -> str:
    """Percent-encodes each @ in the URL's login. Apprise would take a mail address's domain for the host."""
    return re.sub(r"^\w+://[^/?#]+(?=@)", lambda login: login[0].replace("@", "%40"), url)


def _plugin(service: Service, url: str, failures: _Failures) -> Any:
    """Builds the Apprise plugin for a URL. Raises _Refused if the URL is invalid or unsafe."""
    module, _, name = service.plugin.partition(":")
    plugin_type = getattr(importlib.import_module(f"apprise.plugins.{module}"), name)
    malformed = _Refused(f"the URL is not a valid {service.name} URL")
    asset = AppriseAsset(app_id="Cloudless", app_desc="Cloudless", app_url="", image_url_mask="", image_url_logo="")
    if service.name == "discord":  # the forms of Discord's own URLs that Apprise does not know
        url = re.sub(r"//(canary|ptb)\.", "//", url, count=1).replace("?thread_id=", "?thread=")
    if service.name == "mail":
        url = _with_encoded_login(url)
    try:
        settings = (plugin_type.parse_native_url if url.lower().startswith("http") else plugin_type.parse_url)(url)
        allowed = [*service.options.split(), "verify"]
        if set(settings["qsd"]).difference(allowed):
            raise _Refused(f"the URL has a parameter that is not supported; {service.name} takes {', '.join(allowed)}")
        # A redirected POST becomes a GET, whose success would look like a delivery.
        settings |= {"redirect": False, "cto": _SOCKET_TIMEOUT_S, "rto": _SOCKET_TIMEOUT_S, "include_image": False}
        settings |= {"format": _FORMATS.get(service.name, NotifyFormat.TEXT), **_SETTINGS.get(service.name, {})}
        plugin = plugin_type(**settings, asset=asset)
    except _Refused:
        raise
    except Exception:  # Apprise's parsers raise many types, with texts that quote the URL
        raise malformed from None
    if failures.warned or not getattr(plugin, "topics" if service.name == "ntfy" else "targets", True):
        raise _Refused(f"the URL lacks a valid {service.name} recipient")  # Apprise drops an invalid one, and goes on
    if service.name == "ntfy" and "TOPIC" in plugin.topics:
        raise _Refused("TOPIC is a placeholder, which anyone could read: replace it with a long random name")
    if service.name == "mail" and plugin.password and plugin.secure_mode == "insecure":
        raise _Refused("a mail password is never sent without TLS")
    return plugin


def _address(service: Service, plugin: Any) -> str:
    """Returns the part of a target that may be shown: the mail recipients or the host, else ""."""
    if service.name == "mail":
        return ", ".join(address for _, address in plugin.targets)[:200]
    return str(plugin.host or "ntfy.sh") if service.name in ("ntfy", "gotify") else ""


def answer(request: dict[str, str]) -> dict[str, str]:
    """Checks the request's URL, sends its message, if any, and returns the `address` or the `cause` of a failure."""
    service, failures = service_of(request["url"]), _Failures()
    assert service is not None
    log = logging.getLogger("apprise")
    log.handlers, log.propagate = [failures], False
    log.setLevel(logging.DEBUG)
    try:
        plugin = _plugin(service, request["url"], failures)
    except _Refused as refusal:
        # Such a character ends the password early, and the refusal then concerns whatever follows it.
        cut = service.name == "mail" and re.search(r"://[^/?#]*:[^@]*[/?#][^=]*@|[#;]", request["url"])
        return {"cause": str(refusal) + (_ENCODE if cut else "")}
    if "body" in request and not plugin.notify(
        body=request["body"],
        title=request["title"],
        notify_type=NotifyType(request["type"]),
        body_format=_FORMATS.get(service.name, NotifyFormat.TEXT),
        body_passthrough=True,
    ):
        return {"cause": failures.cause or "the server refused the message"}
    return {"address": _address(service, plugin)}


if __name__ == "__main__":
    signal.alarm(_LIFETIME_S)
    # Without this, requests trusts only its own list, and not the CAs that were added to the machine.
    if bundle := ssl.get_default_verify_paths().cafile:
        os.environ.setdefault("REQUESTS_CA_BUNDLE", bundle)
    json.dump(answer(json.load(sys.stdin)), sys.stdout)

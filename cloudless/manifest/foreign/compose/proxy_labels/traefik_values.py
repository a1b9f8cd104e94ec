"""Decides, as Traefik's label parser does, whether the labels of a service count.

Traefik ignores every label of a container if it cannot read one of them, so such a service is not published.
"""

from __future__ import annotations

import re
from typing import Final

from cloudless.manifest.foreign.compose.proxy_labels.routers import Settings
from cloudless.manifest.foreign.reading import Translation
from cloudless.resources.ingress.proxy import ENABLE_LABEL

TRUE: Final = ("1", "t", "T", "true", "True", "TRUE")  # Go's strconv.ParseBool
FALSE: Final = ("0", "f", "F", "false", "False", "FALSE")
_READ: Final = re.compile(r"traefik\.(enable|docker\.|http|tcp|udp|tls)")
_OF_PROVIDER: Final = re.compile(r"traefik\.(enable|docker\.(network|lbswarm|allownonrunning))")
_SETTING: Final = re.compile(r"traefik\.(?:http|tcp|udp)\.(routers|services|middlewares)\.[^.]+\.(.+)")
_FREE_KEYS: Final = re.compile(r"plugin\.|.*\.(custom(request|response)headers|sslproxyheaders|healthcheck\.headers)\.")
_SWITCH: Final = re.compile(
    r"(.*\.)?(passhostheader|passthrough|secure|httponly|permanent|removeheader|trustforwardheader|insecureskipverify"
    r"|preserve(requestmethod|locationheader|path)|forwardbody|accesscontrolallowcredentials|addvaryheader|forceslash"
    r"|ssl(redirect|temporaryredirect|forcehost)|sts(includesubdomains|preload)|forcestsheader|framedeny|requesthost"
    r"|contenttypenosniff|browserxssfilter|isdevelopment|followredirects|accesslogs|metrics|tracing|lbswarm"
    r"|allownonrunning)"
)
_NUMBER: Final = re.compile(
    r"(.*\.)?(priority|attempts|average|burst|amount|stsseconds|(accesscontrol)?maxage|[a-z]+bodybytes|depth|weight"
    r"|rejectstatuscode|healthcheck\.(port|status)|max(response)?bodysize)"
)
_SECTION: Final = re.compile(r"tls|compress|contenttype|loadbalancer\.sticky(\.cookie)?")  # may stand alone
_GUARDING_LIST: Final = re.compile(r"(chain\.)?middlewares|.*\.sourcerange|basicauth\.users")
_OF_BALANCER: Final = re.compile(
    r"loadbalancer\.(server\.(port|scheme|url|weight|preservepath|tls)|passhostheader|serverstransport|strategy"
    r"|sticky(\.cookie(\.(name|secure|httponly|samesite|maxage|path|domain))?)?|(passive)?healthcheck\..+"
    r"|responseforwarding\.flushinterval|terminationdelay|proxyprotocol(\..+)?)"
)


def counts(translation: Translation, labels: Settings) -> bool:
    """Returns whether Traefik would use the labels. It reports why not, unless the service is disabled on purpose."""
    read = {key: label for key, label in labels.items() if _READ.match(key.lower())}
    for value, at in (label for key, label in read.items() if key.lower() == ENABLE_LABEL):
        if value not in (*TRUE, *FALSE):
            what = f"not served: as in Traefik, {ENABLE_LABEL} must be true, and it is {_shown(value)}"
            translation.warn(at, "", what, "write true or false")
        if value not in TRUE:
            return False
    for key, (value, at) in read.items():
        if remedy := _remedy(key, value):
            what = f"Traefik cannot read {key[:120]}, and would ignore all labels of the service"
            if value:
                translation.report(at, "", what, remedy)
            else:  # as from a variable that is not set
                translation.warn(at, "", f"not served: {what}", remedy)
            return False
    return True


def _shown(value: str) -> str:
    return repr(value[:20]) if value else "empty"


def _remedy(spelled: str, value: str) -> str:
    """Returns how to fix a label that Traefik cannot read, or "" if it can."""
    key = spelled.lower()
    if not spelled.startswith("traefik."):
        return "write traefik in lower case"
    if key.startswith((ENABLE_LABEL, "traefik.docker.")) and not _OF_PROVIDER.fullmatch(key):
        return "check its spelling"
    section, setting = found.groups() if (found := _SETTING.fullmatch(key)) else ("", key)
    if _FREE_KEYS.match(setting):
        return ""
    if section == "services" and setting.startswith("loadbalancer.") and not _OF_BALANCER.fullmatch(setting):
        return "check its spelling"
    if _SWITCH.fullmatch(setting) and value not in (*TRUE, *FALSE):
        return "write true or false"
    if _SECTION.fullmatch(setting) and value.lower() not in ("true", "false", ""):
        return "write true or false"
    if _NUMBER.fullmatch(setting) and not re.fullmatch("-?(0|[1-9][0-9]{0,17})", value):
        return "write a number"
    entries = [entry.strip() for entry in value.split(",")]
    has_gap = not all(entries) if _GUARDING_LIST.fullmatch(setting) else setting == "entrypoints" and not any(entries)
    if value and has_gap:
        return "one of its entries is empty; set the variable that belongs there, or remove the comma"
    return ""

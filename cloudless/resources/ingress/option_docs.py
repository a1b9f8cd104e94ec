"""Describes the manifest fields of `options`."""

from __future__ import annotations

from typing import Final

from cloudless.core.fields import Declarations, Declared
from cloudless.resources.ingress import options

OPTION_DOCS: Final[Declarations] = {
    options.IngressCondition: {
        "type": (
            "What is tested: method, header, query, path, host, client (its address) or scheme (of the connection)."
        ),
        "name": "Name of the header or query parameter.",
        "values": (
            "One of these must be equal; for client, networks. Without values and regex, the name must be present."
        ),
        "regex": "Regular expression that must match, instead of values.",
        "negate": "Whether the test must fail instead.",
    },
    options.IngressHeaders: {
        "remove": "Names of the headers to remove.",
        "set": "Headers that replace those of the same name.",
        "add": "Headers that are added to those of the same name.",
        "https_only": "Whether requests over plain HTTP are left alone, as Strict-Transport-Security requires.",
    },
    options.IngressRedirect: {
        "scheme": "http or https: redirects the requests that have the other scheme.",
        "port": Declared(
            "Port to go with the scheme; that of the ingress node when left out.",
            if_empty="the ingress node's port applies",
        ),
        "regex": "Redirects only if this matches the whole URL or a part of it, such as ^https://www\\.(.*).",
        "to": "The new URL. With a regex, it replaces the first match, and $1 to $9 are the groups.",
        "status": Declared(
            "301, 302, 303, 307 or 308. When left out, 302 for GET and 307 for other methods.",
            if_empty="the status depends on the method",
        ),
        "permanent": "Instead of a status: 301 for GET and 308 for other methods.",
    },
    options.IngressRewrite: {
        "strip_prefixes": "Removes the first of these that starts the path, and sends it as X-Forwarded-Prefix.",
        "strip_regex": "Removes what this matches at the start of the path, and sends it as X-Forwarded-Prefix.",
        "add_prefix": "Text to put before the path.",
        "regex": "Rewrites only if this matches the path.",
        "to": (
            "The new path. With a regex, it replaces the first match, and $1 to $9 are the groups. The old path is "
            "sent as X-Replaced-Path."
        ),
    },
    options.IngressCors: {
        "allow_origins": "Origins such as https://app.example.org, or * for all.",
        "allow_origin_regexes": "Regular expressions for further origins.",
        "allow_methods": "Methods that scripts may use, beside GET, HEAD and POST.",
        "allow_headers": "Request headers that scripts may set.",
        "expose_headers": "Response headers that scripts may read.",
        "allow_credentials": "Whether scripts may send cookies.",
        "max_age_ms": Declared(
            "How long a browser may keep the answer to a preflight request.", if_empty="the browser's default applies"
        ),
    },
    options.IngressCompress: {
        "types": Declared(
            "Media types, or their beginnings. When left out, the common text formats.",
            if_empty="the common text formats are compressed",
        ),
    },
    options.IngressRateLimit: {
        "requests": "Requests allowed in each period, on average.",
        "period_ms": Declared("The period; 1s when left out.", if_empty="the period is 1s"),
        "burst": Declared(
            "Requests allowed at once; as many as requests when left out.", if_empty="the burst equals requests"
        ),
        "by": Declared(
            "What has a limit of its own: each client (the default), each host, or each value of header:NAME.",
            if_empty="each client has its own limit",
        ),
    },
    options.IngressInFlightLimit: {
        "requests": "Requests allowed at the same time.",
        "by": Declared(
            "What has a limit of its own: each client (the default), each host, or each value of header:NAME.",
            if_empty="each client has its own limit",
        ),
    },
    options.IngressMiddleware: {
        "request_headers": "Changes the headers of the request.",
        "response_headers": "Changes the headers of the response, also if a later step gives it.",
        "redirect": "Answers with another URL.",
        "rewrite": "Changes the path.",
        "cors": "Lets scripts of other origins use the routes.",
        "compress": "Compresses responses with gzip.",
        "rate_limit": "Limits the rate of requests.",
        "in_flight_limit": "Limits the requests in progress.",
        "use": "Name of a middleware of a ProxyConfig. It needs the field proxy.",
        "check": "addresses (allowFrom and denyFrom) or credentials: checks them here, instead of before all steps.",
    },
    options.IngressStickyCookie: {
        "name": Declared(
            "Name of the cookie; derived from the service when left out.",
            if_empty="the name is derived from the service",
        ),
        "secure": "Whether browsers send it only over HTTPS.",
        "http_only": "Whether it is hidden from scripts.",
        "same_site": "none, lax or strict.",
        "max_age_ms": Declared(
            "Its lifetime; until the browser closes when left out.",
            if_empty="the cookie lasts until the browser closes",
        ),
    },
    options.IngressBackendTls: {
        "server_name": Declared(
            "Name that their certificates must have; the request's host when left out.",
            if_empty="the request's host applies",
        ),
        "ca": "PEM certificates of the CAs to trust, instead of the ingress node's.",
        "insecure_skip_verify": "Accepts any certificate, such as a self-signed one.",
    },
}

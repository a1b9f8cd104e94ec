"""Defines the table columns and the description of ingresses."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.describe import block, metadata_lines, pair, rows
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import certificate_pb2, ingress_pb2

STUB: Final = Stub(registered("Ingress"))
_LISTED_MAX: Final = 3


def some(names: Sequence[str]) -> str:
    """Joins the first few names with commas, and says how many more there are."""
    more = len(names) - _LISTED_MAX
    return ",".join(names[:_LISTED_MAX]) + (f" and {more} more" if more > 0 else "")


def hosts(ingress: ingress_pb2.Ingress) -> list[str]:
    """Returns the distinct hosts of the rules, with `*` for a rule without a host or for no rules."""
    return list(dict.fromkeys(rule.host or "*" for rule in ingress.spec.rules)) or ["*"]


def _services(ingress: Any) -> list[str]:
    """Returns the distinct names of the services of the rules and the default backend."""
    named = (route.service for route in (*ingress.spec.rules, ingress.spec.default_backend))
    return list(dict.fromkeys(filter(None, named)))


def _verdict(ingress: ingress_pb2.Ingress) -> str:
    """Returns the STATUS cell: `Ready`, or the reason of a problem."""
    reasons = [problem.reason for problem in ingress.status.problems]
    if ingress.status.ready:
        return next((reason for reason in ("AppDown", "BackendPending") if reason in reasons), "Ready")
    return next(iter(reasons), "")


def _tls(ingress: ingress_pb2.Ingress) -> str:
    """Returns the TLS cell: the number of ready certificates out of all, or `none`."""
    certificates = ingress.status.certificates
    ready = sum(certificate.state == "Ready" for certificate in certificates)
    return f"{ready}/{len(certificates)}" if certificates else "none"


def _backend(to: ingress_pb2.IngressBackend | ingress_pb2.IngressRule) -> str:
    if hasattr(to, "bucket") and to.HasField("bucket"):
        return f"bucket/{to.bucket.name} ({to.bucket.mode or 's3'})"
    return str(to.service) + (f":{to.port}" if to.port else "") + (f" ({to.protocol})" if to.protocol else "")


def _next_step(certificate: certificate_pb2.CertificateStatus) -> str:
    """Returns the time of the certificate's next attempt or renewal as text, or ""."""
    if certificate.next_attempt_at_ms:
        return f"attempt at {instant(certificate.next_attempt_at_ms)}"
    return f"renewal at {instant(certificate.renew_at_ms)}" if certificate.renew_at_ms else ""


def _options(spec: ingress_pb2.IngressSpec) -> Iterator[str]:
    """Yields a `describe` line for each option that the ingress sets."""
    from cloudless.core.syntax.quantity import format_bytes, format_timeout

    if spec.HasField("redirect_to_https"):
        yield pair("Redirect", "to HTTPS" if spec.redirect_to_https else "never")
    if spec.HasField("basic_auth"):
        yield pair("Basic auth", f"users of secret {spec.basic_auth.secret}")
    if spec.HasField("forward_auth"):
        yield pair("Forward auth", spec.forward_auth.url)
    if spec.HasField("login"):
        yield pair("Login", ", ".join((*spec.login.users, *(f"group {name}" for name in spec.login.groups))))
    if spec.console:
        yield pair("Serves", "the console")
    if spec.git_webhook:
        yield pair("Serves", "a git webhook")
    if spec.private:
        yield pair("Private", "yes; see `cloudlessctl access list`")
    if spec.private and spec.devices_from:
        yield pair("Devices in", ", ".join(spec.devices_from))
    if spec.allow_from:
        yield pair("Allow from", ", ".join(spec.allow_from))
    if spec.max_body_size_bytes:
        yield pair("Max body", format_bytes(spec.max_body_size_bytes))
    if spec.timeout_ms:
        yield pair("Timeout", format_timeout(spec.timeout_ms))
    for title, networks in (("Deny from", spec.deny_from), ("Proxies", spec.trusted_proxies)):
        if networks:
            yield pair(title, ", ".join(networks))
    if spec.HasField("monitors"):
        known = ["well-known ones"] if spec.monitors.known else []
        yield pair(
            "Monitors", ", ".join((*spec.monitors.paths, *spec.monitors.user_agents, *spec.monitors.addresses, *known))
        )
    if spec.HasField("sticky_cookie"):
        yield pair("Sessions", f"by cookie {spec.sticky_cookie.name}".strip())
    if spec.middlewares:
        yield pair(
            "Middlewares", ", ".join(field.json_name for step in spec.middlewares for field, _ in step.ListFields())
        )


def _match(rule: ingress_pb2.IngressRule) -> str:
    """Describes how a rule matches requests: its path type, conditions and priority."""
    parts = [rule.path_type or "Prefix"]
    for test in rule.when:
        wanted = f"~ {test.regex}" if test.regex else some(test.values)
        parts.append(" ".join(filter(None, ("unless" if test.negate else "if", test.type, test.name, wanted))))
    return ", ".join(parts + ([f"priority {rule.priority}"] if rule.priority else []))


def _problems(status: ingress_pb2.IngressStatus) -> Iterator[str]:
    """Yields a line for each of the ingress's problems, followed by its hint if it has one."""
    for problem in status.problems:
        yield f"{'warning: ' if problem.warning else ''}{problem.message} ({problem.reason})"
        if problem.remedy:
            yield f"  hint: {problem.remedy}"


def _describe(_app: App, ingress: ingress_pb2.Ingress) -> Iterator[str]:
    from cloudless.ctl.output.table import safe
    from cloudless.host.dns import REMEDY, misdirected

    spec, status = ingress.spec, ingress.status
    yield from metadata_lines(ingress)
    yield pair("Status", _verdict(ingress))
    yield pair("Open to", safe(status.open_to) or "unknown")
    yield pair("HTTP", ", ".join(status.addresses))
    yield pair("HTTPS", ", ".join(status.https_addresses))
    if status.proxy_config:
        yield pair("Proxy", f"with the settings of proxyconfig/{status.proxy_config}")
    is_served = status.HasField("effective") and status.audience != "nobody"
    yield from _options(status.effective if is_served else spec)
    routes = [
        (rule.host or "*", rule.path or "/", _match(rule), _backend(rule), rule.strip_prefix) for rule in spec.rules
    ]
    if spec.HasField("default_backend"):
        routes.append((some(hosts(ingress)), "any other", "", _backend(spec.default_backend), ""))
    yield from block("Routes", rows(("HOST", "PATH", "TYPE", "SERVICE", "STRIP"), routes))
    certificates = [
        (
            certificate.host or "*",
            certificate.issuer,
            certificate.state,
            instant(certificate.expires_at_ms),
            _next_step(certificate),
        )
        for certificate in status.certificates
    ]
    yield from block("Certificates", rows(("HOST", "ISSUER", "STATE", "EXPIRES", "NEXT"), certificates))
    nodes = [(entry.node, "yes" if entry.serving else "no") for entry in status.nodes]
    yield from block("Nodes", rows(("NODE", "SERVING"), nodes))
    problems = list(_problems(status))
    if wrong := misdirected(hosts(ingress), status.addresses):
        problems += [*(f"warning: {text}" for text in wrong.values()), f"  hint: {REMEDY}"]
    yield from block("Problems", map(safe, problems))


INGRESS: Final = standard(
    STUB,
    (
        NAME_COLUMN,
        Column("HOSTS", lambda ingress, _: some(hosts(ingress))),
        Column("ADDRESSES", lambda ingress, _: some(ingress.status.addresses)),
        Column("TLS", lambda ingress, _: _tls(ingress)),
        Column("STATUS", lambda ingress, _: _verdict(ingress)),
        AGE_COLUMN,
        Column("OPEN TO", lambda ingress, _: ingress.status.open_to or "unknown"),
        Column("HTTPS", lambda ingress, _: some(ingress.status.https_addresses), wide=True),
        Column("SERVICES", lambda ingress, _: some(_services(ingress)), wide=True),
    ),
    describe=_describe,
    status=lambda ingress: plain(ingress.status),
)

"""Defines the manifest of the Ingress kind."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.core.fields import Declared
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.ingress import authentication, monitors, proxy
from cloudless.resources.ingress.buckets import IngressBucket
from cloudless.resources.ingress.model import IngressBackend, IngressBasicAuth, IngressRule, IngressSpec, IngressTls
from cloudless.resources.ingress.option_docs import OPTION_DOCS
from cloudless.resources.ingress.validation import validate_ingress


@dataclass(frozen=True, slots=True)
class IngressManifest(Document):
    spec: IngressSpec

    kind = registered("Ingress")
    validate = validate_ingress
    field_docs = {"metadata": "Name, namespace and labels of the ingress.", "spec": "The routes and their options."}
    spec_docs = {
        **authentication.DOCS,
        **monitors.DOCS,
        **proxy.DOCS,
        **OPTION_DOCS,
        IngressRule: {
            "host": Declared(
                "Host name in lower case, or a wildcard for one label such as *.example.org. When left out, every "
                "host that no other rule names.",
                if_empty="the rule serves every host that no other rule names",
            ),
            "path": Declared("Path that requests must match; / when left out.", if_empty="the path is /"),
            "path_type": Declared(
                "Prefix (the default) matches whole path segments, Exact the whole path, and StringPrefix any path "
                "that starts with the text.",
                if_empty="the type is Prefix",
            ),
            "service": "Name of the service. May be left out if a middleware redirects.",
            "port": "Number or name of the service's port. May be left out if the service has one port.",
            "protocol": Declared(
                "What the replicas speak: http (the default; includes WebSocket), h2c for gRPC and HTTP/2, or https. "
                "With passthrough, they get the host's TLS connections undecrypted.",
                if_empty="the protocol is http",
            ),
            "strip_prefix": "Text to remove from the start of the path before the request is forwarded.",
            "when": "Further conditions, which a request must all meet.",
            "priority": "Among the matching rules of a host, the highest priority wins before the longest path.",
            "bucket": "A bucket that answers in place of a service.",
        },
        IngressBucket: {
            "name": "Name of the bucket. For an S3 endpoint, * stands for all buckets of the namespace.",
            "mode": Declared(
                "s3 (the default) serves the S3 API. site serves public objects as a static site.",
                if_empty="the bucket is served as an S3 endpoint",
            ),
        },
        IngressBackend: {
            "service": "Name of the service.",
            "port": "Number or name of the service's port. May be left out if the service has one port.",
            "protocol": Declared(
                "What the replicas speak: http (the default), h2c for gRPC and HTTP/2, or https.",
                if_empty="the protocol is http",
            ),
        },
        IngressTls: {
            "hosts": Declared(
                "Hosts of the rules. When left out, all that no other entry names.",
                if_empty="the entry covers every host that no other entry names",
            ),
            "issuer": Declared(
                "acme, fabric (the fabric's CA) or none (plain HTTP only). When left out, fabric for private names "
                "such as *.internal, none for a public wildcard, and acme for the others.",
                if_empty="the host's default issuer applies",
            ),
            "secret": "Secret with the keys tls.crt and tls.key, instead of an issuer.",
        },
        IngressBasicAuth: {
            "secret": "Secret with an htpasswd file in the key auth or users, or with the keys username and password.",
            "realm": "Text that browsers may show when they ask for the password.",
        },
        IngressSpec: {
            "rules": "Routes by host and path. The most specific host wins, then the longest path.",
            "default_backend": (
                "Gets the requests for the rules' hosts that match no path. It also gets those for unknown hosts, "
                "unless another ingress does."
            ),
            "tls": Declared(
                "Where certificates come from. A host without an entry gets the default issuer for its name.",
                if_empty="each host gets its default issuer; issuer: none turns TLS off",
            ),
            "redirect_to_https": (
                "Whether plain HTTP is redirected. When left out, it is once the host has a certificate from ACME or a "
                "secret."
            ),
            "max_body_size_bytes": Declared(
                "Largest request body; no limit when left out.", if_empty="there is no limit"
            ),
            "timeout_ms": Declared(
                "Longest wait for a replica's response, or for more of it, or `none`; 60s when left out.",
                if_empty="the timeout is 60s",
            ),
            "basic_auth": "Asks for a user name and a password.",
            "forward_auth": "Asks a checker such as Authelia, Authentik or oauth2-proxy about each request.",
            "login": "Admits only these users and groups, after a login at the fabric's OpenID Connect provider.",
            "git_webhook": "The rules are the webhooks of apps of this namespace: /git/NAMESPACE/APP, matched exactly.",
            "console": "The rules' hosts serve the console. Only an administrator of the whole fabric may set it.",
            "allow_from": Declared(
                "Client addresses or networks that may use the routes; all when left out.",
                if_empty="all clients are allowed",
            ),
            "share_hosts_with": "Other namespaces that may route other paths of the hosts, if they list this one.",
            "middlewares": "Steps that each request passes in order: headers, redirects, rewrites, CORS and limits.",
            "sticky_cookie": "Keeps each browser with one replica.",
            "backend_tls": "How replicas with the protocol https are verified.",
            "deny_from": "Client addresses or networks that may not use the routes.",
            "private": "Answers only private devices (`cloudlessctl access`) and the networks of allowFrom.",
            "monitors": "Uptime monitors, whose requests neither wake a sleeping service nor keep it awake.",
            "devices_from": "With private: admits only the devices whose address is in these networks.",
            "proxy": "Written for a route from a proxy's labels: what it needs from that proxy's ProxyConfig.",
            "trusted_proxies": "Addresses or networks of proxies in front, whose X-Forwarded-* headers are believed.",
        },
    }

    def rank(self) -> int:
        """Returns 0 for protected routes, else 1. They go first, or an open route for / would serve their paths."""
        if self.spec.forward_auth or self.spec.login or self.spec.private:
            return 0
        return 0 if self.spec.basic_auth is not None or self.spec.allow_from or self.spec.deny_from else 1

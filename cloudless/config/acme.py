"""Defines the settings of the ACME client, which gets the certificates of ingresses."""

import dataclasses
import ipaddress
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import urlsplit

from cloudless.config import kinds
from cloudless.config.fields import setting
from cloudless.core.syntax.labels import is_dns_name


def dns_address(text: str) -> tuple[str, int]:
    """Parses a DNS server's `HOST[:PORT]`; the default port is 53. Raises ValueError."""
    parts = urlsplit(f"//[{text}]" if text.count(":") > 1 and "[" not in text else f"//{text}")
    if not parts.hostname or parts.path:
        raise ValueError("write a DNS server as ADDRESS or ADDRESS:PORT")
    return parts.hostname, parts.port or 53


def _resolvers(resolvers: tuple[str, ...]) -> None:
    """Raises ValueError unless each resolver is IP[:PORT]."""
    for resolver in resolvers:
        ipaddress.ip_address(dns_address(resolver)[0])


def _check_dns_domains(domains: Mapping[str, str]) -> None:
    for domain, secret in domains.items():
        if not is_dns_name(domain) or "." not in domain:
            raise ValueError(f"{domain[:80]!r} is not a domain such as example.org, which includes all names below it")
        if not is_dns_name(secret):  # not quoted: it may be a token
            raise ValueError(f"the value of {domain} is not the name of a secret")


@dataclasses.dataclass(frozen=True)
class AcmeConfig:
    """Certificates for the public names of ingresses. The leader's settings apply, so use the same everywhere."""

    directory_url: str = setting(
        "",
        "URL of the ACME CA's directory; empty: the CA that `cloudlessctl domain https` has stored, if any.",
        kinds.OPTIONAL_HTTPS_URL,
    )
    agree_to_terms: bool = setting(False, "You agree to the CA's terms of service; nothing is ordered without this.")
    contact: str = setting("", "Email address of the account; optional. Let's Encrypt sends no expiry warnings.")
    ca_file: Path = setting(Path(), "CA certificates that verify the directory (PEM); empty: public CAs.", kinds.FILE)
    eab_key_id: str = setting("", "Key id for external account binding, if the CA requires it.")
    eab_key_file: Path = setting(Path(), "File with the HMAC key (base64url) for external account binding.", kinds.FILE)
    retry_ms: int = setting(
        120_000, "Delay after a name's first failure; it doubles up to an hour. Less can exceed a public CA's limits."
    )
    dns_domains: dict[str, str] = setting(
        {},
        "Domains that use DNS-01, as DOMAIN=SECRET; the secret in cloudless-ingress has the provider's credentials.",
        kinds.Kind("LIST", _check_dns_domains),
    )
    dns_resolvers: tuple[str, ...] = setting(
        (),
        "Resolvers that see the DNS as the CA does, as IP[:PORT]; empty: the system's.",
        kinds.Kind("LIST", _resolvers),
    )
    dns_timeout_ms: int = setting(
        1_200_000, "Longest wait for a TXT record to appear on its name servers; the CA is then asked anyway."
    )
    dns_delay_ms: int = setting(60_000, "Further wait after the record has appeared, for anycast servers and caches.")

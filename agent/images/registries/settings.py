"""Lists the hosts for a registry, mirrors first, with their TLS settings. Pure."""

from dataclasses import dataclass

from cloudless.agent.images.reference import Reference
from cloudless.config import RegistriesConfig
from cloudless.core.rules.image import BUILT_REGISTRY


@dataclass(frozen=True, slots=True)
class Host:
    """Describes a registry or mirror host. With `verify`, TLS certificates are checked. `account` is the name under
    which its credentials are looked up."""

    address: str  # host or host:port
    account: str
    scheme: str = "https"
    verify: bool = True
    mirrors: str = ""  # the registry that this host mirrors; empty: it is the registry itself
    redirected_from: str = ""  # the host that redirected to this one, which then gets no credentials

    @property
    def url(self) -> str:
        return f"{self.scheme}://{self.address}"


def hosts_of(reference: Reference, config: RegistriesConfig) -> tuple[Host, ...]:
    """Returns the hosts to try, in order: the mirrors of the registry (or of `*`, all registries), then the registry
    itself."""
    insecure = dict(_insecure(entry) for entry in config.insecure)
    for_all = "" if reference.registry == BUILT_REGISTRY else config.mirrors.get("*", "")
    named = config.mirrors.get(reference.registry, for_all)
    hosts = [_host(address, address, insecure, mirrors=reference.registry) for address in named.split()]
    return (*hosts, _host(reference.host, reference.registry, insecure))


def _host(address: str, account: str, insecure: dict[str, str], *, mirrors: str = "") -> Host:
    """Returns the host with verified HTTPS, or with its listed scheme unverified if it is insecure."""
    scheme = insecure.get(address)
    return Host(address, account, scheme or "https", verify=scheme is None, mirrors=mirrors)


def _insecure(entry: str) -> tuple[str, str]:
    """Returns the address and scheme of an insecure entry. `http://host` is plain HTTP; `host` and `https://host` are
    TLS without certificate verification."""
    if entry.startswith("http://"):
        return entry.removeprefix("http://"), "http"
    return entry.removeprefix("https://"), "https"

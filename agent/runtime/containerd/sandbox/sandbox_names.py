"""Builds a replica's host name, /etc/hosts and the additions to its /etc/resolv.conf."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from cloudless.agent.runtime_api import Sandbox
from cloudless.api.v1 import spec_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.core.rules.host_name import DOCKER_RESOLVER, HOST_GATEWAY, SELF
from cloudless.core.service import KUBERNETES_DOMAIN
from cloudless.core.spec import DnsConfig, WorkloadSpec
from cloudless.host.files import write_private

_HOSTNAME_MAX: Final = 63
_LOCALHOST: Final = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n"


@dataclass(frozen=True, slots=True)
class Addresses:
    """Holds the addresses that `self` and `host-gateway` stand for."""

    own: str
    gateway: str


def hostname(sandbox: Sandbox) -> str:
    """Returns the spec's host name, or else one derived from the replica's name or id."""
    return sandbox.spec.hostname or default_hostname(sandbox.name or sandbox.replica_id)


def default_hostname(name: str) -> str:
    """Returns the name cut to the longest host name, without trailing hyphens, dots or underscores."""
    return name[:_HOSTNAME_MAX].rstrip("-._")


def save(path: Path, sandbox: Sandbox) -> None:
    """Stores the naming fields, because the files are written again after a reboot without the spec. They do not fit a
    label of containerd. Most replicas have none, and get no file. Raises OSError."""
    spec = sandbox.spec
    names = WorkloadSpec(
        hostname=hostname(sandbox) if spec.hostname or sandbox.name else "",
        subdomain=spec.subdomain,
        domainname=spec.domainname,
        host_aliases=spec.host_aliases,
        dns=spec.dns,
    )
    if names != WorkloadSpec():
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o711)
        write_private(path, to_proto(names, spec_pb2.WorkloadSpec).SerializeToString())


def load(path: Path) -> WorkloadSpec:
    """Returns a spec with only the fields that `save` stored; an empty one if the file is missing or damaged."""
    try:
        return from_proto(spec_pb2.WorkloadSpec.FromString(path.read_bytes()), WorkloadSpec)
    except FileNotFoundError, DecodeError:
        return WorkloadSpec()


def hosts_file(name: str, names: WorkloadSpec, *, namespace: str, addresses: Addresses) -> str:
    """Returns the text of /etc/hosts. The replica's own line begins with its full name, which `hostname -f` prints."""
    own = [name, name.partition(".")[0]]
    if names.subdomain:
        own.insert(0, f"{name}.{names.subdomain}.{namespace}.{KUBERNETES_DOMAIN}")
    if names.domainname:
        own.insert(0, f"{name}.{names.domainname}")
    special = {SELF: addresses.own, HOST_GATEWAY: addresses.gateway}
    lines = [(addresses.own, tuple(dict.fromkeys(own)))]
    lines += [(special.get(alias.ip, alias.ip), (host,)) for alias in names.host_aliases for host in alias.hostnames]
    return _LOCALHOST + "".join(f"{address}\t{' '.join(hosts)}\n" for address, hosts in lines)


def with_dns(text: str, dns: DnsConfig, *, forwarded: bool) -> str:
    """Returns a resolv.conf with a workload's settings applied. `forwarded`: its server is the node's resolver, which
    asks `dns.nameservers` for the replica."""
    servers: list[str] = []
    searches: list[str] = []
    options: list[str] = []
    for key, *values in filter(None, map(str.split, "" if dns.replace else text.splitlines())):
        if key == "nameserver":
            servers += values[:1]
        elif key in ("search", "domain"):
            searches = values
        elif key == "options":
            options += values
    if dns.replace or not forwarded:
        servers = [server for server in dns.nameservers if forwarded or server != DOCKER_RESOLVER] or servers
    searches = [domain for domain in dict.fromkeys([*searches, *dns.searches]) if domain != "."]
    options = list({option.partition(":")[0]: option for option in (*options, *dns.options)}.values())
    lines = [f"nameserver {server}" for server in servers]
    lines += [f"{key} {' '.join(values)}" for key, values in (("search", searches), ("options", options)) if values]
    return "".join(f"{line}\n" for line in lines)

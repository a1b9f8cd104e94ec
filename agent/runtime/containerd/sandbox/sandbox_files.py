"""Manages a replica's files on the node: its logs, and the /etc/hosts and similar files that its containers see."""

import os
from collections.abc import Mapping
from pathlib import Path

from cloudless.agent.network import namespaces
from cloudless.agent.runtime.containerd.oci import idmap, shared_namespaces
from cloudless.agent.runtime.containerd.sandbox import sandbox_names
from cloudless.agent.runtime.containerd.sandbox.sandbox_names import Addresses
from cloudless.core.service import DOMAIN
from cloudless.host.trees import remove_tree

MOUNTED_FILES = ("/etc/hosts", "/etc/hostname", "/etc/resolv.conf")
_LOOPBACK_RESOLVERS = ("127.", "::1")
# The second file lists the upstream servers of systemd-resolved, which itself listens only on loopback.
_RESOLV_CONF = (Path("/etc/resolv.conf"), Path("/run/systemd/resolve/resolv.conf"))
_SEARCHED_MAX = 6  # older resolvers read only this many search domains


class Directories:
    """Locates and manages the replicas' files, all below one directory that other users cannot enter."""

    def __init__(self, root: Path) -> None:
        # Mounts and URIs need the canonical path.
        self.root = Path(os.path.realpath(root))
        self.network = self.root / "netns"
        self.fifos = self.root / "fifo"
        self.volumes = self.root / "volumes"
        self.starts = self.root / "starts"
        self.manifests = self.root / "manifests"
        self.sub_paths = self.root / "subpaths"
        self._logs = self.root / "logs"
        self._replicas = self.root / "replicas"

    def prepare(self) -> None:
        """Creates the parent directories for logs, replicas and FIFOs."""
        for directory in (self._logs, self._replicas, self.fifos):
            directory.mkdir(parents=True, exist_ok=True, mode=0o700)

    def log(self, replica_id: str, container: str) -> Path:
        return self._logs / replica_id / f"{container}.log"

    def names(self, replica_id: str) -> Path:
        """Returns the path of the file in which `sandbox_names.save` stores the replica's naming fields."""
        return self._replicas / replica_id / "names"

    def nameservers(self, replica_id: str) -> tuple[str, ...]:
        """Returns the replica's own upstream DNS servers; empty if it uses the node's."""
        dns = sandbox_names.load(self.names(replica_id)).dns
        return dns.nameservers if dns is not None else ()

    def make(
        self, replica_id: str, *, address: str, addresses: Addresses, namespace: str = "", resolver: str = ""
    ) -> tuple[str, ...]:
        """Creates the replica's directories and files, and returns its `nameservers`. Idempotent. `address` is empty on
        the host's network. `resolver` is the address of the DNS server for `namespace`'s services and all other names;
        empty: use the host's servers."""
        own = self._replicas / replica_id
        own.mkdir(parents=True, exist_ok=True, mode=0o711)
        (self._logs / replica_id).mkdir(parents=True, exist_ok=True, mode=0o700)
        names = sandbox_names.load(self.names(replica_id))
        name = names.hostname or sandbox_names.default_hostname(replica_id)
        _write(own / "hosts", sandbox_names.hosts_file(name, names, namespace=namespace, addresses=addresses))
        _write(own / "hostname", f"{name}\n")
        text = resolver_configuration(keep_loopback=not address or bool(resolver))
        if resolver and address:
            text = own_configuration(text, resolver=resolver, namespace=namespace)
        if names.dns is not None:
            text = sandbox_names.with_dns(text, names.dns, forwarded=bool(resolver and address))
        _write(own / "resolv.conf", text)
        return names.dns.nameservers if names.dns is not None else ()

    def mounted_files(self, replica_id: str) -> Mapping[str, Path]:
        """Returns the generated files to mount, by path in the container."""
        own = self._replicas / replica_id
        return {path: own / os.path.basename(path) for path in MOUNTED_FILES}

    def users(self, replica_id: str, first_id: int) -> idmap.UserNamespace:
        """Returns the location of a replica's user namespace."""
        own = self._replicas / replica_id
        return idmap.UserNamespace(own / "users", first_id, own / "layers")

    def shared(self, replica_id: str) -> shared_namespaces.SharedNamespaces:
        """Returns where the namespaces and /dev/shm of a replica with several containers are mounted."""
        own = self._replicas / replica_id
        return shared_namespaces.SharedNamespaces(own / "ipc", own / "uts", own / "shm")

    def known(self) -> set[str]:
        """Returns the ids of the replicas that have a directory."""
        found: set[str] = set()
        for directory in (self._logs, self._replicas):
            if directory.is_dir():
                found |= {entry.name for entry in directory.iterdir()}
        return found

    def remove(self, replica_id: str) -> None:
        """Unmounts the replica's namespaces, and deletes its files and logs. Idempotent."""
        users = self.users(replica_id, 0)
        idmap.release(users.layers)
        shared_namespaces.remove(self.shared(replica_id))
        namespaces.remove(users.namespace)
        for directory in (self._logs / replica_id, self._replicas / replica_id):
            remove_tree(directory, ignore_errors=True)

    def remove_all(self) -> None:
        """Removes the files of every replica, and then all of the parent directories."""
        for replica_id in self.known():
            self.remove(replica_id)
        for directory in (self._logs, self._replicas, self.fifos, self.starts, self.manifests):
            remove_tree(directory, ignore_errors=True)


def resolver_configuration(*, keep_loopback: bool) -> str:
    """Returns the host's resolv.conf; unless `keep_loopback`, without loopback servers, which a replica cannot
    reach."""
    for path in _RESOLV_CONF:
        try:
            lines = path.read_text(errors="replace").splitlines()
        except OSError:
            continue
        kept = [line for line in lines if keep_loopback or not _is_loopback_server(line)]
        if keep_loopback or any(line.split()[:1] == ["nameserver"] for line in kept):
            return "\n".join(kept) + "\n"
    return ""


def own_configuration(host: str, *, resolver: str, namespace: str) -> str:
    """Returns a resolv.conf that uses `resolver`. The search list is the namespace, then the fabric's domain, then the
    host's search domains. `host` is the text of the host's resolv.conf.

    With ndots:2, `web.shop` is tried as a service of another namespace before it is tried as a public name.
    """
    searched = [f"{namespace}.{DOMAIN}", DOMAIN]
    options = ["ndots:2"]
    for words in map(str.split, host.splitlines()):
        if words[:1] in (["search"], ["domain"]):
            searched[2:] = [word for word in words[1:] if word not in searched[:2]]
        elif words[:1] == ["options"]:
            options += [word for word in words[1:] if not word.startswith(("ndots:", "trust-ad"))]
    return f"nameserver {resolver}\nsearch {' '.join(searched[:_SEARCHED_MAX])}\noptions {' '.join(options)}\n"


def _is_loopback_server(line: str) -> bool:
    """Returns whether a line of resolv.conf names a name server on the loopback network."""
    words = line.split()
    return len(words) > 1 and words[0] == "nameserver" and words[1].startswith(_LOOPBACK_RESOLVERS)


def _write(path: Path, text: str) -> None:
    """Writes the text to the file, and makes it world-readable."""
    path.write_text(text)
    path.chmod(0o644)

"""Finds the address of the console, for links in messages."""

from cloudless.coordinator.rpc.backend import Backend


def console_url(backend: Backend) -> str:
    """Returns the console's URL without a final slash, or an empty text if other machines have no console to open."""
    config = backend.config
    if config.notifications.console_url or not _serves_others(backend):
        return config.notifications.console_url.rstrip("/")
    names = (name for name in config.listen.names if "*" not in name and ":" not in name)
    host = next(names, "") or backend.api_addresses[0].rpartition(":")[0]
    return f"https://{host}:{(backend.directory.own_http or config.listen.http).rpartition(':')[2]}"


def _serves_others(backend: Backend) -> bool:
    """Returns whether others can open the console. One on loopback counts only if the fabric's API is on loopback
    too."""
    http = backend.config.listen.http
    return bool(http) and (not _is_loopback(http) or all(map(_is_loopback, backend.api_addresses)))


def _is_loopback(address: str) -> bool:
    return address.startswith(("127.", "[::1]:", "localhost:"))

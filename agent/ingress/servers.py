"""Builds the runtime commands that update a backend's servers to a set of endpoints. Pure."""

from collections.abc import Mapping, Sequence


def commands(backend: str, servers: Sequence[Mapping[str, str]], weights: Mapping[str, int]) -> tuple[list[str], bool]:
    """Returns the commands for a backend whose `show stat` rows are `servers`, and False if a reload must follow them.

    A server that still has requests keeps its address: their connections would be reused for the new one.
    """
    missing = dict(weights)
    starting, stopping, spare = [], [], []
    for server in servers:
        name, enabled = f"{backend}/{server['svname']}", not server["status"].startswith("MAINT")
        weight = missing.pop(server["addr"], None)
        if weight is not None:
            starting += [] if str(weight) == server["uweight"] else [f"set weight {name} {weight}"]
            starting += [] if enabled else [f"enable server {name}"]
        elif enabled:
            stopping.append(f"disable server {name}")
        elif server["scur"] == "0":
            spare.append(name)
    for name, (address, weight) in zip(spare, missing.items(), strict=False):
        host, _, port = address.rpartition(":")
        starting += [f"set server {name} addr {host} port {port}", f"set weight {name} {weight}"]
        starting.append(f"enable server {name}")
    if missing and not spare and len(missing) == len(weights):
        stopping = []  # until the reload, a replica that is leaving is better than none
    return starting + stopping, len(missing) <= len(spare)

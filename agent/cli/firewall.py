"""Lists the firewalls that keep other devices from the given ports. `cloudlessctl start` runs it as root.

    python -m cloudless.agent.cli.firewall 8443/tcp 8443/udp

Each line has a firewall, the ports that it blocks, and the command that opens them, separated by tabs. It exits with
status 1 if the rules cannot be read.
"""

import sys
from collections.abc import Iterator, Sequence

from cloudless.agent.device.network import routes
from cloudless.agent.device.system import System
from cloudless.agent.network.firewall import diagnosis, rulesets
from cloudless.agent.network.firewall.rule_evaluation import Ruleset
from cloudless.errors import CloudlessError


def blocking(tables: Sequence[Ruleset], link: str, rules: Sequence[str]) -> Iterator[str]:
    """Yields a line for each firewall that blocks one of the PORT/PROTOCOL rules for packets arriving on `link`."""
    flows = []
    for rule in rules:
        port, _, protocol = rule.partition("/")
        flows.append(diagnosis.public_flow(link, protocol, int(port), name=rule))
    for block in diagnosis.blockages(tables, flows):
        unless = "" if block.certain else ", unless one of its rules admits them by their address"
        yield f"{block.firewall}\t{', '.join(block.traffic)}{unless}\t{block.command}\n"


def main(rules: Sequence[str]) -> int:
    """Prints the firewalls that block the ports, and returns 0, or 1 if it cannot find out."""
    try:
        widest_first = sorted(routes(System.here()), key=lambda route: route[1].prefixlen)
        sys.stdout.writelines(blocking(rulesets.read(), widest_first[0][0], rules))
    except CloudlessError, OSError, IndexError:
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

"""Which rules of a host's firewall count as blocking its sites."""

import pytest

from cloudless.agent.ingress.closed_ports import blocked_on
from cloudless.agent.network.firewall.rulesets import of_iptables

UFW = """-P INPUT DROP
-N ufw-user-input
-A INPUT -i lo -j ACCEPT
-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A INPUT -j ufw-user-input
-A ufw-user-input -p tcp -m tcp --dport 22 -j ACCEPT
"""


def blocked(rule):
    table = of_iptables("iptables-nft", UFW + (f"-A ufw-user-input {rule} -j ACCEPT" if rule else ""))
    return list(blocked_on(["eth0", "tailscale0"], {"http": 80, "https": 443}, [table]))


@pytest.mark.parametrize(
    ("rule", "ports"),
    [
        ("", [80, 443]),
        ("-p tcp -m tcp --dport 443", [80]),
        ("-p tcp -m multiport --dports 80,443", []),
        ("-s 198.51.100.0/24", []),  # only a CDN may connect
        ("-i tailscale0", []),
    ],
)
def test_a_port_is_blocked_if_no_client_can_use_it(rule, ports):
    assert [each.port for each in blocked(rule)] == ports


def test_the_remedy_opens_only_that_port():
    assert blocked("")[0].remedy == "run there as root: ufw prepend allow in on eth0 to any port 80"

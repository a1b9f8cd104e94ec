"""Which interfaces count as a machine's traffic."""

import os

from cloudless.host import traffic

COUNTERS = """\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo: 9000 1 0 0 0 0 0 0 9000 1 0 0 0 0 0 0
  eth0:10000000000 1 0 0 0 0 0 0 20 1 0 0 0 0 0 0
 wlan0: 1 1 0 0 0 0 0 0 2 1 0 0 0 0 0 0
   br0: 500 1 0 0 0 0 0 0 600 1 0 0 0 0 0 0
"""  # noqa: E501


def test_hardware_interfaces_count_or_else_the_default_route(tmp_path):
    assert traffic.of_machine(tmp_path) is None
    (tmp_path / "proc/net").mkdir(parents=True)
    (tmp_path / "proc/net/dev").write_text(COUNTERS)
    (tmp_path / "proc/net/route").write_text("Iface\tDestination\nbr0\t00000000\nwlan0\t0002A8C0\n")
    assert traffic.of_machine(tmp_path) == (500, 600)
    for name in ("eth0", "wlan0"):
        (tmp_path / "sys/class/net" / name / "device").mkdir(parents=True)
    assert traffic.of_machine(tmp_path) == (10_000_000_001, 22)


def test_a_process_on_the_network_of_the_host_has_no_traffic_of_its_own():
    assert traffic.of_process(os.getpid()) is None

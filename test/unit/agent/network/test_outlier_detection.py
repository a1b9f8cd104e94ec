"""Which endpoints a node marks as unresponsive, and for how long."""

from cloudless.agent.network import outlier_detection
from cloudless.agent.network.outlier_detection import SILENT, OutlierDetector


async def test_removed_endpoint_is_neither_probed_nor_counted(monkeypatch):
    """The endpoint's node was removed permanently and will never answer."""
    asked = []

    async def answers(target):
        asked.append(target)
        return False

    monkeypatch.setattr(outlier_detection, "_answers", answers)
    endpoints, changes = {"10.160.1.2", "10.160.2.2"}, []
    found = OutlierDetector(lambda: "10.192.0.0/16", lambda: endpoints, lambda: changes.append(found.addresses))
    waiting = {b"1": ("10.160.1.2", 80), b"2": ("10.160.2.2", 80)}
    for now_s in (1.0, 2.0):
        found._take(waiting)
        await found._ask(now_s)
    assert found.addresses == endpoints
    endpoints.remove("10.160.1.2")
    asked.clear()
    found._take({})
    await found._ask(1000.0)
    assert asked == [("10.160.2.2", 80)]
    assert changes[-1] == found.addresses == {"10.160.2.2"}
    assert SILENT._value.get() == 1

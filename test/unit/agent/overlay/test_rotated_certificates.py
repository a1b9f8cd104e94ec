"""QUIC handshakes between nodes that are at different steps of a CA rotation."""

from dataclasses import replace

import pytest

from cloudless.core.access.authority import ISSUING, Authority
from cloudless.identity import ca_files
from cloudless.testing.identity import Fabric
from cloudless.testing.network.mesh import MeshNode, know


@pytest.mark.parametrize("steps", ["old moved", "moved old", "moved finished", "older-agent finished"])
async def test_nodes_at_different_steps_connect(tmp_path, steps):
    before = Fabric(tmp_path / "ca")
    old, new = before.ca.public, before.ca.next_root(holder="c1")
    ca_files.write_rotation(tmp_path / "ca", Authority((old, new), ISSUING, new.sha256, old.sha256, step=2))
    after = Fabric(tmp_path / "ca")
    made = {
        "old": lambda name: before.member("node", name),
        "moved": lambda name: after.member("node", name),
        "older-agent": lambda name: replace(after.member("node", name), bundle_pem=old.root_pem.encode()),
        "finished": lambda name: replace(after.member("node", name), bundle_pem=new.root_pem.encode()),
    }
    one, two = (MeshNode(name, made[step](name)) for name, step in zip("ab", steps.split(), strict=True))
    know(one, two)
    try:
        assert await one.sends(two)
        assert await two.sends(one)
    finally:
        one.close()
        two.close()

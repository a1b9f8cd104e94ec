"""A node's manifest in `diff` and `apply`, against a real coordinator."""

from __future__ import annotations

from pathlib import Path

from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread

EXAMPLE = Path(__file__).parents[2] / "config" / "examples" / "nodes" / "pi-1.yaml"


async def test_a_manifest_gives_a_node_labels_and_taints(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as running:

        async def ctl(*arguments: str, code: int = 0) -> str:
            done = await in_thread(running.admin_context, *arguments)
            assert done.code == code, done
            return done.out or done.err

        assert "there is no node pi-1" in await ctl("apply", "-f", str(EXAMPLE), code=3)
        await running.node("pi-1")
        await ctl("node", "taint", "pi-1", "slow=very:PreferNoSchedule", "battery:NoSchedule")
        assert "value: very" in await ctl("diff", "-f", str(EXAMPLE), code=1)
        dry = ("apply", "-f", str(EXAMPLE), "--dry-run=server")
        assert await ctl(*dry) == "node/pi-1 configured (server dry run)\n"
        assert await ctl("apply", "-f", str(EXAMPLE)) == "node/pi-1 configured\n"
        node = running.state.nodes["pi-1"]
        assert dict(node.labels) == {"disk": "ssd", "room": "attic"}
        assert [(taint.key, taint.value) for taint in node.taints] == [("battery", ""), ("slow", "")]
        assert await ctl("apply", "-f", str(EXAMPLE)) == "node/pi-1 unchanged\n"
        await ctl("diff", "-f", str(EXAMPLE))
        assert running.state.nodes["pi-1"].revision == node.revision

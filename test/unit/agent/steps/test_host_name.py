"""An item in a container has the user's host name where its node has the user's variables."""

import os
import socket
import subprocess

import pytest

from cloudless.agent.runtime import batch_shell
from cloudless.batch import world
from cloudless.core import batch_variables
from cloudless.testing.missing import missing
from cloudless.testing.warm_node import Node, loop_without_tmp


class NamedNode(Node):
    """Its shell has a host name of its own."""

    def start_with(self, sealed):
        batch_shell.make_pipes(self.path)
        self._environment |= {"HOSTNAME": "replica", **sealed}
        begin = 'hostname replica; mount -t tmpfs none "$0"; exec "$@"'
        words = ("unshare", "-mu", "sh", "-ec", begin, self._hidden, *loop_without_tmp())
        self.shell = subprocess.Popen(words, env=self._environment, cwd="/", process_group=0)

    def _reach(self):
        reach = super()._reach()
        return reach._replace(run=lambda command, group: reach.run(("-u", *command), group))


@pytest.mark.parametrize(("is_own", "expected"), [(True, "Anns-Air.local"), (False, "replica")])
async def test_only_an_own_machine_gives_an_item_the_users_host_name(tmp_path, monkeypatch, is_own, expected):
    if os.geteuid():
        missing("root is needed to mount a view", of_containerd=True)
    for name in ("replica", "home"):
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "home")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    before, node = socket.gethostname(), NamedNode(tmp_path / "replica", hidden=tmp_path / "home")
    node.start_with(world.secret_data({}) | batch_variables.of_host("Anns-Air.local") if is_own else {})
    try:
        async with node.agent("uname -n; bash -c 'echo $HOSTNAME'; grep -ci anns-air /etc/hosts || : {}"):
            node.offer("a")
            assert (await node.result())[1]["stdout"].split() == [expected, expected, str(int(is_own))]
    finally:
        node.close()
    assert socket.gethostname() == before

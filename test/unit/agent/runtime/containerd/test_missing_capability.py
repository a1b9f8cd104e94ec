"""The capability that a crashed container lacked, from the messages of common programs."""

import pytest

from cloudless.agent.logs import run_index
from cloudless.agent.runtime.containerd.oci.missing_capability import last_output, missing_capability
from cloudless.agent.runtime.containerd.oci.security import DEFAULT_CAPABILITIES


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("RTNETLINK answers: Operation not permitted", "NET_ADMIN"),
        ("iptables v1.8.9: Could not fetch rule set generation id: Permission denied (you must be root)", "NET_ADMIN"),
        ("ERROR: Cannot ioctl TUNSETIFF tun: Operation not permitted (errno=1)", "NET_ADMIN"),
        ("ping: permission denied (are you root?)", "NET_RAW"),
        ('fatal: chroot("/run/sshd"): Operation not permitted [preauth]', "SYS_CHROOT"),
        ("mknod: /dev/net/tun: Operation not permitted", "MKNOD"),
        ("mount: /mnt: permission denied.", "SYS_ADMIN"),
        ("cannot lock memory, CAP_IPC_LOCK is needed: operation not permitted", "IPC_LOCK"),
        ("chown: changing ownership of '/data': Operation not permitted", ""),  # it has CHOWN
        ("open /mount/config.yaml: permission denied", ""),
        ("using iptables", ""),
    ],
)
def test_messages(line, expected):
    assert missing_capability(f"starting\n{line}\nexiting\n", held=DEFAULT_CAPABILITIES) == expected


def test_only_the_latest_run_counts(tmp_path):
    log = tmp_path / "main.log"
    assert last_output(log) == ""
    log.write_text("RTNETLINK answers: Operation not permitted\n")
    run_index.mark(log, 1)
    with log.open("a") as file:
        file.write("bad config\n")
    assert last_output(log) == "bad config\n"

"""Which `cloudless-agent` runs an owner's command if the device has several."""

import pytest

from cloudless.agent import entry


@pytest.mark.parametrize(
    ("words", "variable", "has_packages", "installed", "chosen"),
    [
        ("owner pause", "", False, "user", True),
        ("owner pause", "", True, "user", True),
        ("doctor --config=a", "", False, "system", True),
        ("doctor", "", True, "system", False),
        ("owner --data-dir a pause", "", True, "user", False),
        ("owner pause", "CLOUDLESS_CONFIG_FILE", True, "user", False),
        ("owner pause", "_CLOUDLESS_HANDED_OVER", False, "user", False),
        ("", "", False, "user", False),
    ],
)
def test_the_installed_agent_gets_the_command(tmp_path, monkeypatch, words, variable, has_packages, installed, chosen):
    monkeypatch.setattr(entry, "_OF_SYSTEM", str(tmp_path / "system"))
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    program = tmp_path / {"user": ".local/lib/cloudless-agent/agent", "system": "system"}[installed]
    program.parent.mkdir(parents=True, exist_ok=True)
    program.touch(0o755)
    found = entry.installed_agent(words.split(), {"HOME": str(tmp_path), variable: "1"}, has_packages=has_packages)
    assert found == (str(program) if chosen else "")


def test_sudo_does_not_pretend_to_pause_a_users_agent(tmp_path, monkeypatch):
    (tmp_path / ".local/lib/cloudless-agent/agent").mkdir(parents=True)
    monkeypatch.setattr(entry, "_OF_SYSTEM", str(tmp_path / "system"))
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr("os.path.expanduser", lambda path: path.replace("~me", str(tmp_path)))
    with pytest.raises(SystemExit, match="without sudo"):
        entry.installed_agent(["owner", "pause"], {"HOME": str(tmp_path), "SUDO_USER": "me"}, has_packages=True)

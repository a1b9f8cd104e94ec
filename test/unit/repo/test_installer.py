"""deployments/install rejects invalid arguments before it changes anything."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

INSTALL = Path(__file__).parents[3] / "deployments" / "install"


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("", "--role must be agent or coordinator"),
        ("--role server", "--role must be agent or coordinator"),
        ("--role", "--role needs a value"),
        ("--role agent --purge", "--purge requires --uninstall"),
        ("--uninstall --role agent", "--uninstall removes both roles"),
        ("--rolle agent", "unknown argument --rolle"),
        ("--role agent --advertise vps", "--advertise requires --role coordinator"),
        ("--role coordinator --advertise vps:8443", "without a port"),
        ("--role coordinator --advertise a'/e", "takes a host name"),
        ("--role agent --release r --from w", "cannot be combined with a release"),
        ("--role coordinator --containers", "--containers requires --role agent"),
        ("--stop --purge", "--stop takes only --user and --role"),
        ("--stop --role both", "--role must be agent or coordinator"),
        ("--role agent --downgrade", "require a release"),
        ("--role agent --recover nas", "--recover requires --role coordinator"),
        ("--role coordinator --restore f.backup --recover nas --force", "cannot be combined with --join-token-file"),
        ("--role agent --restore f.backup", "--restore requires --role coordinator"),
        ("--role coordinator --restore f.backup --join-token-file t", "cannot be combined with --join-token-file"),
    ],
)
def test_wrong_usage(arguments, words):
    done = subprocess.run([INSTALL, *arguments.split()], capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert words in done.stderr
    assert "usage: install" in done.stderr


def test_help():
    assert subprocess.run([INSTALL, "--help"], capture_output=True, text=True, check=True).stdout.startswith("usage:")


def uninstall(tmp_path, *arguments, answer=None, role="coordinator"):
    """Runs `remove` up to its first change, with the state in `tmp_path`. With `answer`, on a terminal."""
    (tmp_path / role / "ca").mkdir(parents=True)
    functions, found, _ = INSTALL.read_text().partition('\nread_arguments "$@"\n')
    assert found
    script = f"""{functions}
        programs={tmp_path} settings={tmp_path} state={tmp_path} units={tmp_path} links={tmp_path} private={tmp_path}
        answer_s={1 if answer == "" else 60}
        remove_units() {{ say "removal began" && exit 0; }}
        read_arguments "$@"
        remove"""
    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, (answer or "").encode())
        stdin = subprocess.DEVNULL if answer is None else terminal
        command = ["sh", "-c", script, INSTALL, "--uninstall", *arguments]
        return subprocess.run(command, stdin=stdin, capture_output=True, text=True, check=False, timeout=30)
    finally:
        os.close(keyboard)
        os.close(terminal)


@pytest.mark.parametrize(
    ("flags", "answer", "removes"),
    [
        ((), None, True),
        (("--yes",), "\n", True),
        ((), "yes\n", True),
        ((), "", False),
        ((), "\n", False),
        ((), "\x04", False),
    ],
)
def test_purging_a_coordinator_says_what_is_lost_and_asks_on_a_terminal(tmp_path, flags, answer, removes):
    done = uninstall(tmp_path, "--purge", *flags, answer=answer)
    assert "only coordinator, the fabric is destroyed" in done.stderr
    assert (done.returncode, "removal began" in done.stdout) == (0 if removes else 1, removes)


@pytest.mark.parametrize(("role", "flags"), [("agent", ("--purge",)), ("coordinator", ())])
def test_other_removals_do_not_ask(tmp_path, role, flags):
    done = uninstall(tmp_path, *flags, answer="\n", role=role)
    assert (done.stdout, done.stderr) == ("removal began\n", "")


@pytest.mark.parametrize(
    ("arguments", "sudo", "present", "as_root"),
    [
        ("--role agent", "exit 0", "", True),
        ("--role agent", '[ "$1" = true ] || { echo "sudo: a password is required"; exit 1; }', "", True),
        ("--role agent", 'echo "sudo: a password is required"; exit 1', "", False),
        ("--role agent", '[ "$1" = true ] || { echo "Sorry, user me may not run sudo"; exit 1; }', "", False),
        ("--role agent --user", "exit 0", "", False),
        ("--role agent", "exit 0", ".config/cloudless-agent/agent.yaml", False),
        ("--role agent", "exit 1", "agent.yaml", True),
        ("--role coordinator", "exit 1", "", True),
        ("--role coordinator --user", "exit 0", "", False),
        ("--role coordinator", "exit 0", ".config/cloudless-agent/agent.yaml", True),
        ("--role coordinator", "exit 0", ".config/cloudless-agent/coordinator.yaml", False),
        ("--stop", "exit 1", "", True),
        ("--stop", "exit 0", ".config/cloudless-agent/coordinator.yaml", False),
        ("--uninstall", "exit 1", "", True),
        ("--uninstall", "exit 0", ".config/cloudless-agent/agent.yaml", False),
    ],
)
def test_root_is_used_where_sudo_works_and_an_installation_keeps_its_kind(tmp_path, arguments, sudo, present, as_root):
    (tmp_path / "sudo").write_text(f"#!/bin/sh\n{sudo}\n")
    (tmp_path / "sudo").chmod(0o755)
    (tmp_path / present).mkdir(parents=True, exist_ok=True)
    functions = INSTALL.read_text().partition('\nread_arguments "$@"\n')[0].replace("/run/systemd/system", "/")
    script = f"""{functions}
        HOME={tmp_path} PATH={tmp_path}:$PATH settings={tmp_path}
        read_arguments "$@"
        if needs_root >&2; then say root; else say user; fi"""
    done = subprocess.run(["sh", "-c", script, INSTALL, *arguments.split()], capture_output=True, text=True, check=True)
    assert done.stdout == ("root\n" if as_root else "user\n")


def with_functions(tmp_path, script, *, before=(), **programs):
    """Runs a script that uses the installer's functions, with only these programs and a few basic ones."""
    (tools := tmp_path / "bin").mkdir()
    for name in ("sed", "grep", "head", "tail", "cat", "rm", "readlink", "find", "mount", "mkdir"):
        (tools / name).symlink_to(shutil.which(name))
    for name, text in programs.items():
        (tools / name.replace("_", "-")).write_text(f"#!/bin/sh\n{text}\n")
        (tools / name.replace("_", "-")).chmod(0o755)
    functions = INSTALL.read_text().partition('\nread_arguments "$@"\n')[0]
    places = f"PATH={tools} scratch={tmp_path} settings={tmp_path} state={tmp_path} file=/dev/null release={sys.prefix}"
    command = [*before, "sh", "-c", f"{functions}\n{places}\n{script}", INSTALL]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=30, cwd=tmp_path)


@pytest.mark.parametrize("mount", ["mount -t tmpfs none", "mount --bind disk"])
def test_a_deletion_stops_at_a_mount_point(tmp_path, mount):
    script = f"""mkdir -p disk 'state/.a b/back\\ups' state/other
        {mount} 'state/.a b/back\\ups'; : >'state/.a b/back\\ups/photo'; : >'state/.a b/key'
        delete state; say_kept; find state"""
    done = with_functions(tmp_path, script, before=("unshare", "--map-root-user", "--mount"))
    assert "mounted at: state/.a b/back\\ups." in done.stdout, done.stderr
    assert done.stdout.splitlines()[2:] == ["state", "state/.a b", "state/.a b/back\\ups", "state/.a b/back\\ups/photo"]


def test_a_mounted_disk_without_files_is_not_said_to_have_any(tmp_path):
    script = "mkdir state; mount -t tmpfs none state; mkdir state/lost+found; delete state; say_kept"
    done = with_functions(tmp_path, script, before=("unshare", "--map-root-user", "--mount"))
    assert (done.returncode, done.stdout) == (0, "")


LOCKED = "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 7 (unattended-upgr)"


@pytest.mark.parametrize(
    ("refusal", "said"),
    [
        (LOCKED, "busy with unattended-upgr (process 7)"),
        ("E: dpkg was interrupted, you must manually run dpkg --configure -a to correct it.", "an interrupted run"),
    ],
)
def test_a_busy_or_interrupted_package_manager_does_not_fail_the_installation(tmp_path, refusal, said):
    apt_get = f'[ -e free ] || {{ echo "{refusal}"; exit 100; }}; echo "$@" >installed'
    done = with_functions(tmp_path, "need_packages runc", apt_get=apt_get, sleep=": >free", dpkg=": >free")
    assert (done.returncode, said in done.stdout) == (0, True), done.stderr
    assert (tmp_path / "installed").read_text() == "install -y -q --no-remove runc\n"


def test_a_lock_that_is_never_released_is_named(tmp_path):
    done = with_functions(tmp_path, "lock_s=60; need_packages runc", apt_get=f'echo "{LOCKED}"; exit 100', sleep=":")
    assert (done.returncode, "lock for 1 minutes" in done.stderr, "unattended-upgr" in done.stderr) == (1, True, True)


@pytest.mark.parametrize(("enrolled", "status"), [("false", 1), ("true", 0)])
def test_without_apt_get_the_missing_packages_are_named(tmp_path, enrolled, status):
    script = f"enrolled() {{ {enrolled}; }}; role=agent signed=release; need_system"
    done = with_functions(tmp_path, script, dnf="exit 9", nft=":")
    assert done.returncode == status
    assert "`sudo dnf install containerd haproxy e2fsprogs xfsprogs`" in done.stdout + done.stderr


def test_the_log_of_a_service_that_does_not_start_is_shown_in_words(tmp_path):
    failed = json.dumps({"level": "critical", "event": "coordinator.failed", "cause": "c2 exists", "remedy": "use c3"})
    log = "\n".join(('{"level": "info", "event": "starting"}', failed, failed, "Traceback"))
    done = with_functions(tmp_path, "last_lines coordinator", journalctl=f"echo '{log}'")
    assert done.stdout == "c2 exists; use c3\nTraceback\n"


@pytest.mark.parametrize(("answer", "removes"), [(None, True), ("", True), ("\n", True), ("n\n", False)])
def test_an_uninstall_says_first_that_the_images_go(tmp_path, answer, removes):
    (tmp_path / "cloudless-agent.service").touch()
    done = uninstall(tmp_path, answer=answer, role="agent")
    assert ("deletes the node's images" in done.stderr, "removal began" in done.stdout) == (True, removes)


def test_an_uninstall_names_what_cloudlessctl_keeps(tmp_path):
    for name in (".cache/cloudless", ".config/cloudless"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / ".cache/cloudless/file").write_bytes(os.urandom(3 * 2**20))
    script = f"unset XDG_CACHE_HOME XDG_STATE_HOME; PATH=/usr/bin; say_left {tmp_path}; say_left {tmp_path}/nobody"
    hint, cache, keys = with_functions(tmp_path, script).stdout.splitlines()
    assert "cloudlessctl disk --local --free" in hint
    assert re.fullmatch(rf"  3\.\dM {tmp_path}/.cache/cloudless: caches and signed releases", cache)
    assert keys.endswith(f"{tmp_path}/.config/cloudless: your contexts and your release key")


@pytest.mark.parametrize(("version", "chosen"), [("3, 11", ""), ("3, 14", "python3"), ("3, 15", "")])
def test_a_source_tree_takes_python_3_14_or_fetches_it(tmp_path, version, chosen):
    python3 = f'exec {sys.executable} -c "import sys; sys.version_info = ({version}, 0); ${{2#import ensurepip}}"'
    done = with_functions(tmp_path, 'need_python; say "$python"', python3=python3)
    assert (done.returncode, done.stdout) == (0, f"{chosen}\n"), done.stderr

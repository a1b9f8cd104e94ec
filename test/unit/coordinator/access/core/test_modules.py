"""Checks the AppArmor profile and the SELinux module with their compilers, and the table of denied operations. Needs no
kernel support."""

import subprocess
from importlib.resources import files
from pathlib import Path

import pytest

from cloudless.agent.runtime.containerd.oci import apparmor, selinux, spec
from cloudless.testing.containers import intruder, isolation_table
from cloudless.testing.missing import require_program

PROFILES = Path(str(files("cloudless"))) / "profiles"
APP_ARMOR = PROFILES / "apparmor" / spec.APP_ARMOR_PROFILE
SELINUX = PROFILES / "selinux" / "cloudless.te"


def run(program, *arguments, cwd=None):
    command = [require_program(program), *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False, cwd=cwd)


def test_apparmor_reads_the_profile():
    done = run("apparmor_parser", "-Q", "-K", "-b", "/etc/apparmor.d", str(APP_ARMOR))
    assert done.returncode == 0, done.stderr


def test_apparmor_profile_has_the_name_that_the_agent_expects():
    done = run("apparmor_parser", "-N", "-b", "/etc/apparmor.d", str(APP_ARMOR))
    assert done.stdout.split() == [spec.APP_ARMOR_PROFILE]


def test_apparmor_refuses_a_profile_with_a_mistake(tmp_path):
    broken = tmp_path / "broken"
    broken.write_text(APP_ARMOR.read_text().replace("deny mount,", "deny mounting,"))
    assert run("apparmor_parser", "-Q", "-K", "-b", "/etc/apparmor.d", str(broken)).returncode != 0


def test_the_selinux_module_compiles_to_a_package(tmp_path):
    done = run("checkmodule", "-M", "-m", "-o", str(tmp_path / "cloudless.mod"), str(SELINUX))
    assert done.returncode == 0, done.stderr
    done = run("semodule_package", "-o", "cloudless.pp", "-m", "cloudless.mod", cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "cloudless.pp").stat().st_size > 1000


def test_the_selinux_module_has_the_type_that_the_agent_asks_for():
    kind = selinux.PROCESS_LABEL.split(":")[2]
    assert f"type {kind}," in SELINUX.read_text()
    assert f"role system_r types {kind};" in SELINUX.read_text()
    assert f"type {selinux.VOLUME_LABEL.split(':')[2]}," in SELINUX.read_text()
    assert f"type {spec.SELINUX_FILE_TYPE}," in SELINUX.read_text()


def test_an_unknown_permission_is_refused(tmp_path):
    broken = tmp_path / "cloudless.te"
    broken.write_text(SELINUX.read_text().replace("self:fd use;", "self:fd misuse;"))
    done = run("checkmodule", "-M", "-m", "-o", str(tmp_path / "cloudless.mod"), str(broken))
    assert done.returncode != 0


@pytest.mark.parametrize(
    ("lines", "loaded"),
    [("", set()), ("cloudless-default (enforce)\nmy prof (complain)\n", {"cloudless-default", "my prof"})],
)
def test_loaded_profiles_are_read_as_the_kernel_lists_them(monkeypatch, tmp_path, lines, loaded):
    listed = tmp_path / "profiles"
    listed.write_text(lines)
    monkeypatch.setattr(apparmor, "PROFILES", listed)
    assert apparmor.loaded_profiles() == loaded
    listed.unlink()
    assert apparmor.loaded_profiles() == frozenset()


def test_the_table_of_attempts_in_the_documentation_is_current():
    document = isolation_table.DOCUMENT.read_text()
    assert document == isolation_table.written(document), "run python -m cloudless.testing.containers.isolation_table"


def test_the_table_names_every_attempt_and_every_container():
    assert {row.attempt for row in isolation_table.ROWS} <= set(intruder.ATTEMPTS)
    # Attempts for a container in a user namespace are repeated there. All others occur once.
    for rows in (
        [row.attempt for row in isolation_table.ROWS if row.refused_in != "own users"],
        [row.attempt for row in isolation_table.ROWS if row.refused_in == "own users"],
    ):
        assert len(set(rows)) == len(rows) > 0
    assert len(isolation_table.CALLS) >= 20
    for row in isolation_table.ROWS:
        assert {row.refused_in, row.allowed_in} <= set(isolation_table.CONTEXTS)
        assert not set(row.refused) & set(row.allowed)

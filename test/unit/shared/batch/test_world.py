"""The user's time zone, locale and variables, from the client's environment to an item's shell."""

import asyncio
import os
import subprocess
import time
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from cloudless.agent.cache.contents import Allowance, ContentCache
from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.batches import environment
from cloudless.batch import world
from cloudless.batch.model import MapOptions
from cloudless.core.batch_variables import SHELL_LINE
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.host import locales
from cloudless.host.files import opened
from cloudless.observe import redaction
from cloudless.testing.missing import missing

SUMMER = "date -d @1751320800 +%F/%H"  # 22:00 in UTC


@pytest.fixture
def item(tmp_path, monkeypatch):
    """Runs a script as an item of a user with these variables. `has` are those of the container."""
    cache = ContentCache(
        tmp_path / "kept", fabric="", allowance=lambda: Allowance(2**30), spare_bytes=lambda: 2**30, now_s=time.time
    )

    def run(script, exported, has={}, users_locale=None):  # noqa: B006
        with monkeypatch.context() as patch:
            patch.setattr(os, "environ", exported)
            each = BatchCommand(env=world.settings(MapOptions()))
            sealed = world.secret_data(world.variables(MapOptions()))
        (root := tmp_path / f"replica-{len(os.listdir(tmp_path))}").mkdir()
        made = environment.Environment(each, platform="", own_python=True, seen_at=str(root), kept=(cache, "a"))
        with opened(root, os.O_RDONLY) as descriptor:
            asyncio.run(made.install(descriptor, Mock(), users_locale))
        variables = {"PATH": "/usr/bin:/bin", batch_shell.DIRECTORY_VARIABLE: root, **sealed, **has, **each.env}
        command = ["sh", "-c", "\n".join([SHELL_LINE, *made.shell_lines(), script])]
        return subprocess.run(command, env=variables, check=True, stdout=subprocess.PIPE).stdout

    return run


@pytest.mark.parametrize("zone", ["Europe/Berlin", ":/usr/share/zoneinfo/Europe/Berlin", "CEST-2"])
@pytest.mark.parametrize("node_has_zones", [True, False])
def test_an_item_has_the_time_zone_also_where_the_node_lacks_its_rules(item, monkeypatch, zone, node_has_zones):
    if not node_has_zones:
        monkeypatch.setattr(environment, "_USE_ZONE", environment._USE_ZONE.replace("/usr/share", "/absent"))
    has = {} if node_has_zones else {"TZDIR": "/absent"}
    expected = f"2025-07-01/00\n{zone.rpartition('zoneinfo/')[2]}\n"
    assert item(f'{SUMMER}; echo "$TZ"', {"TZ": zone}, has).decode() == expected


def test_an_item_sorts_and_formats_in_the_locale_which_its_node_compiles_once(item, monkeypatch):
    if not Path("/usr/share/i18n/locales/de_DE").exists():
        missing("the package locales is not installed")
    script = "printf 'b\\nä\\nC\\n' | sort | xargs; env printf %.1f 1"
    assert item(script, {"LANG": "de_DE.UTF-8"}).decode() == "ä b C\n1,0"
    monkeypatch.setattr(locales, "compiled", lambda *_: {})
    assert item(script, {"LANG": "de_DE.UTF-8", "LC_NUMERIC": "C"}).decode() == "ä b C\n1.0"


def test_a_node_without_the_locale_takes_the_users(item, monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    sent = dict(world.locale_files(MapOptions(env={"LANG": "de_DE.UTF-8"})))["/.cloudless/locales/de_DE.UTF-8"]
    monkeypatch.setattr(locales, "compiled", lambda _: {})
    monkeypatch.setattr(locales, "installed", lambda _: {})
    users_locale = AsyncMock(return_value=Path(sent).read_bytes())
    assert item("printf 'b\\nC\\n' | sort | xargs", {"LANG": "de_DE.UTF-8"}, users_locale=users_locale) == b"b C\n"


def test_a_locale_that_neither_the_user_nor_the_node_has_is_still_unicode(item):
    exported = {"LC_CTYPE": "UTF-8", "LANG": "../../x", "LC_ALL": "xx_YY.UTF-8"}
    assert item("printf ä | wc -m", exported, users_locale=AsyncMock(return_value=locales.packed({}))) == b"1\n"


def test_variables_arrive_unchanged_unless_the_item_has_them_or_they_describe_the_users_machine(item):
    odd = 'it\'s "$(false)" 100%s\\n\n\udcff' + "x" * 40_000
    local = {"VIRTUAL_ENV": "/v", "LD_PRELOAD": "a.so", "https_proxy": "http://127.0.0.1:3128", "SSH_AUTH_SOCK": "/s"}
    local["PYTHONDONTWRITEBYTECODE"] = "1"  # each item would compile its packages again
    exported = {"ODD": odd, "EMPTY": "", "REGION": "eu", "http_proxy": "http://proxy:1", "no-name": "1", **local}
    listed = item("env -0", exported, has={"REGION": "us"}).decode(errors="surrogateescape")
    seen = dict(entry.split("=", 1) for entry in listed.split("\0") if entry)
    assert {name: seen[name] for name in exported if name in seen} == {
        "ODD": odd,
        "EMPTY": "",
        "REGION": "us",
        "http_proxy": "http://proxy:1",
    }
    with pytest.raises(InvalidArgument, match="env -u HUGE"):
        world.secret_data({"A": "1", "HUGE": "x" * 200_000})


def test_a_name_that_systems_use_too_goes_along_with_a_value_of_the_users(monkeypatch):
    chosen = {"COLUMNS": "50", "ENV": "test", "LESSON": "3", "OS": "mac", "PREFIX": "small_", "PROMPT": "Describe it"}
    chosen |= {"TEMP": "0.7", "QT_QPA_PLATFORM": "offscreen", "GPG_RECIPIENT": "backup"}
    monkeypatch.setattr(os, "environ", chosen)
    assert world.variables(MapOptions()) == chosen
    of_system = {"ENV": "/etc/profile", "OS": "Windows_NT", "PREFIX": "/data/usr", "PROMPT": "$P$G", "TEMP": r"C:\Temp"}
    monkeypatch.setattr(os, "environ", of_system | {"QT_QPA_PLATFORM": "wayland", "GRPC_VERBOSITY": "NONE"})
    assert world.variables(MapOptions()) == {}


def test_only_credentials_are_masked():
    token = "a1" * 12
    exported = {"API_KEY": "correct-horse", "DB": "postgres://ann:hunter22@db.example/shop", "OTHER": f"hf_{token}"}
    exported |= {"TOKENIZERS_PARALLELISM": "false", "DATA": "/home/ann/photographs", "KEY_FILE": "/home/ann/key.json"}
    values = redaction.SecretValues.unlisted(world.secret_data(exported).values(), fragments=True)
    plain = "export /home/ann/photographs /home/ann/key.json false postgres://db.example/shop"
    shown = redaction.redact(f"{plain} correct-horse hunter22 {token}", [values])
    assert shown.startswith(plain)
    assert not any(part in shown for part in ("horse", "hunter", "a1a1"))

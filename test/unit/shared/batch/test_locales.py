"""A node gives items the user's locale, or takes none."""

import os
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from cloudless.agent.steps.batches.environment import Environment
from cloudless.batch import world
from cloudless.batch.model import MapOptions
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.host import locales
from cloudless.host.files import opened


@pytest.mark.parametrize(
    ("variables", "is_refused"),
    [
        ({"LANG": "de_DE.UTF-8"}, True),
        ({"LANG": "C.UTF-8", "LC_COLLATE": "de_DE.utf8"}, True),
        ({"LANG": "de_DE.UTF-8", "LC_ALL": "C.UTF-8"}, False),
        ({"LC_CTYPE": "UTF-8"}, False),
        ({"LANG": "fr_FR.UTF-8"}, False),  # the user lacks it too
    ],
)
async def test_a_node_takes_no_items_in_a_locale_that_only_a_mac_has(tmp_path, monkeypatch, variables, is_refused):
    (tmp_path / "locale").write_text("#!/bin/sh\necho C; echo UTF-8; echo de_DE.UTF-8")
    (tmp_path / "locale").chmod(0o755)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(os, "environ", {"PATH": str(tmp_path)})
    monkeypatch.setattr(locales, "compiled", lambda _: {})
    monkeypatch.setattr(locales, "installed", lambda _: {})
    sent = {Path(name).name: Path(path).read_bytes() for name, path in world.locale_files(MapOptions(env=variables))}

    async def users_locale(name):
        return sent.get(name, b"")

    environment = Environment(BatchCommand(env=variables), platform="", own_python=False, seen_at=str(tmp_path))
    with opened(tmp_path, os.O_RDONLY) as root:
        if is_refused:
            with pytest.raises(InvalidArgument, match="lacks your locale de_DE"):
                await environment.install(root, Mock(), users_locale)
        else:
            await environment.install(root, Mock(), users_locale)


@pytest.mark.parametrize(("library", "name"), [("android", "en_US.ISO-8859-1"), ("musl", "en_US.UTF-8")])
async def test_a_node_whose_library_ignores_locales_takes_no_items_if_it_cannot_tell_who_needs_one(library, name):
    each = BatchCommand(env={"LANG": name}, home="/home/user")
    environment = Environment(each, platform=f"3.14-aarch64-{library}", own_python=True, seen_at="")
    with pytest.raises(InvalidArgument, match="lacks your locale en_US"):
        await environment.install(-1, Mock())


async def test_a_node_whose_library_ignores_locales_serves_a_user_who_lacks_theirs_too(tmp_path, monkeypatch):
    monkeypatch.setattr(locales, "compiled", lambda _: {})
    each = BatchCommand(env={"LANG": "en_US.UTF-8"}, home="/home/user")
    environment = Environment(each, platform="3.14-aarch64-musl", own_python=True, seen_at=str(tmp_path))
    with opened(tmp_path, os.O_RDONLY) as root:
        await environment.install(root, Mock(), AsyncMock(return_value=locales.packed({})))
    assert (tmp_path / "world").is_dir()

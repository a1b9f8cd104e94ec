"""What `compose run -v` copies back."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from cloudless.ctl.commands.compose.run_mounts import LocalCopies, Mount
from cloudless.ctl.commands.cp import transfer


@pytest.mark.parametrize("is_edited", [False, True])
def test_an_edit_during_the_run_is_not_overwritten(tmp_path, monkeypatch, is_edited):
    def download(app, source, destination, container):
        Path(destination).mkdir()
        Path(destination, "notes").write_text("the command's")

    monkeypatch.setattr(transfer, "upload", lambda *_, **__: 0)
    monkeypatch.setattr(transfer, "download", download)
    (tmp_path / "notes").write_text("old")
    copies = LocalCopies(SimpleNamespace(note=print), [Mount("/out", local=tmp_path)], replica_id="r1", container="")
    copies.send()
    if is_edited:
        (tmp_path / "notes").write_text("the user's")
    assert copies.fetch() == int(is_edited)
    wanted = {"notes": "the user's", "notes.r1": "the command's"} if is_edited else {"notes": "the command's"}
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == wanted

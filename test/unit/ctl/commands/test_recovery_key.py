"""The recovery key as users store and paste it, and its replacement by a user who may not."""

import pytest

from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.ctl.commands.backup.recover import read_key
from cloudless.errors import InvalidArgument
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread

KEY = RecoveryKey.generate()


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        (f"{KEY.text}\r\n", "utf-8-sig"),
        (f"{KEY.text}\r\n", "utf-16"),
        (f'Recovery key: "{KEY.text}" (home)', "utf-8"),
        (KEY.text.replace("-", "\N{EN DASH}"), "utf-8"),
    ],
    ids=["notepad", "powershell", "note", "word processor"],
)
def test_it_is_read_as_other_programs_save_it(tmp_path, text, encoding):
    (tmp_path / "key").write_text(text, encoding)
    assert read_key(str(tmp_path / "key")) == KEY


def test_one_of_two_keys_is_not_guessed():
    with pytest.raises(InvalidArgument, match="several recovery keys"):
        RecoveryKey.parse(f"{RecoveryKey.generate().text}\n{KEY.text}")


def test_a_key_in_place_of_its_file_is_not_repeated():
    with pytest.raises(InvalidArgument, match="the recovery key is not an argument"):
        read_key(KEY.text)


@pytest.mark.slow
async def test_a_user_who_may_not_replace_it_is_shown_no_key(tmp_path):
    async with running_coordinator(tmp_path) as c:
        ann = tmp_path / "ann.yaml"
        await in_thread(c.config.data_dir / "admin.yaml", "user", "put", "ann", "--role", "operator", "--out", str(ann))
        refused = await in_thread(ann, "backup", "key", "--replace")
        assert (refused.code, refused.out, "needs role admin" in refused.err) == (4, "", True), refused

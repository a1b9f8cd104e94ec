import functools
import http.server
import threading

import pytest
from tuf.ngclient import Updater

from cloudless.release import signing
from cloudless.release.__main__ import main
from cloudless.testing.releases import new_key, tiny_release


@pytest.mark.slow
def test_the_reference_client_downloads_a_release_after_two_rotations(tmp_path):
    first = new_key(tmp_path)
    signing.rotate_key(first.path)
    release = tiny_release(tmp_path / "release", signing.rotate_key(first.path))
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path / "release")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/"
        try:
            client = Updater(str(tmp_path / "client"), url, str(tmp_path), url, bootstrap=first.root)
            name = release.bundle("arm64").name
            client.download_target(client.get_targetinfo(name), str(tmp_path / name))
        finally:
            server.shutdown()
    release.check_file(tmp_path / name)


def test_the_commands_for_the_keys_holder(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("CLOUDLESS_RELEASE_KEY", str(tmp_path / "key.json"))
    assert main(["rotate-key"]) == 3
    key = new_key(tmp_path)
    (tmp_path / "pin").write_bytes(key.root)
    tiny_release(tmp_path / "r", key)
    verify = ["verify", str(tmp_path / "r"), "--root", str(tmp_path / "pin")]
    assert [main(each) for each in (["rotate-key"], ["sign-downgrade", str(tmp_path / "r")], verify)] == [0, 0, 0]
    (tmp_path / "r/install").write_text("changed")
    assert main(verify) == 1
    assert "install does not have its signed size" in capsys.readouterr().err
    assert main(["build", "riscv64"]) == 2

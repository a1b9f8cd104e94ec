import os

import pytest

from cloudless import contexts
from cloudless.contexts import Context, Contexts
from cloudless.errors import InvalidArgument

PEM = "-----BEGIN CERTIFICATE-----\n"
STORED = Contexts().merge(Context("home", ("192.0.2.1:8443",), "fabric.example", certificate=PEM, key=PEM, bundle=PEM))


def test_the_flag_wins_over_the_variables_and_each_replaces_the_certificate(tmp_path):
    for name in ("flag", "variable"):
        (tmp_path / name).write_text(f"from-{name}\n")
    both = {"CLOUDLESS_TOKEN": "from-text", "CLOUDLESS_TOKEN_FILE": str(tmp_path / "variable")}
    chosen = [
        contexts.select(lambda: STORED, both, token_file=str(tmp_path / "flag")),
        contexts.select(lambda: STORED, both),
        contexts.select(lambda: STORED, both | {"CLOUDLESS_TOKEN": ""}),
    ]
    assert [each.bearer_token() for each in chosen] == ["from-flag", "from-text", "from-variable"]
    assert not any(each.credentials().key_pem for each in chosen)
    assert contexts.select(lambda: STORED, {}) == STORED.get()


def test_a_file_is_read_for_each_call_and_a_pipe_once(tmp_path):
    (file := tmp_path / "token").write_text("one")
    token = contexts.select(lambda: STORED, {}, token_file=str(file)).credentials().token
    file.write_text("two")
    assert token() == "two"
    read, write = os.pipe()
    os.write(write, b"piped\n")
    os.close(write)
    piped = contexts.select(lambda: STORED, {}, token_file=f"/dev/fd/{read}")
    os.close(read)
    assert piped.credentials().token() == "piped"


def test_a_token_is_saved_and_never_shown():
    saved = Contexts().merge(STORED.get().with_token("clt_secret"))
    assert contexts.decode(contexts.encode(saved), source="file") == saved
    assert "clt_secret" not in repr(saved) + repr(saved.get().credentials())
    assert b"token" not in contexts.encode(STORED)  # earlier releases refuse unknown fields


@pytest.mark.parametrize("text", ["two words", "line\nbreak", "ä", "x" * 5000])
def test_a_malformed_token_is_refused_without_quoting_it(text):
    with pytest.raises(InvalidArgument, match="CLOUDLESS_TOKEN does not contain a token") as caught:
        contexts.select(lambda: STORED, {"CLOUDLESS_TOKEN": text})
    assert text not in str(caught.value)

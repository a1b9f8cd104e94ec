"""A repeated `configmap create` or `secret create` deletes no key unasked."""

import json

import pytest


@pytest.fixture
def create(ctl, tmp_path):
    def run(kind, *flags, **values):
        (file := tmp_path / "values.env").write_text("".join(f"{key}={value}\r\n" for key, value in values.items()))
        words = ("secret", "create", "generic") if kind == "secret" else ("configmap", "create")
        return ctl(*words, "mail", "--from-env-file", str(file), *flags)

    return run


def sizes(ctl, kind):
    (item,) = json.loads(ctl("get", kind, "mail", "-o", "json").out)["items"]
    if kind == "configmap":
        return {key: len(value) for key, value in item["spec"]["data"].items()}
    return {entry["key"]: int(entry["sizeBytes"]) for entry in item["status"]["entries"]}


@pytest.mark.parametrize("kind", ["configmap", "secret"])
def test_the_other_keys_stay_unless_it_replaces_them(ctl, create, kind):
    create(kind, HOST="smtp", PORT="25")
    assert "it keeps HOST" in create(kind, PORT="587", USER="me").out
    assert sizes(ctl, kind) == {"HOST": 4, "PORT": 3, "USER": 2}
    assert "it no longer has HOST, PORT" in create(kind, "--replace", USER="you").out
    assert sizes(ctl, kind) == {"USER": 3}


def test_a_secret_whose_values_change_only_together_is_refused(ctl, create):
    create("secret", "--audience", "billing", HOST="smtp", PORT="25")
    refused = create("secret", PORT="587")
    assert (refused.code, "would lose HOST" in refused.err) == (2, True)
    assert sizes(ctl, "secret") == {"HOST": 4, "PORT": 2}

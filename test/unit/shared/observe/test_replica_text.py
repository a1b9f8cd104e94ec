"""Text from a replica passes one mask, whatever form a program gives a secret."""

import base64
import json
import re
from pathlib import Path
from urllib.parse import quote, quote_plus

import pytest

import cloudless.agent
from cloudless.core.model import Assignment, ConfigMapData, ContainerStatus, ReplicaStatus
from cloudless.core.spec import Container, EnvVar, ExecProbe, HealthCheck, HttpProbe, Probe, WorkloadSpec
from cloudless.observe.redaction import SecretValues
from cloudless.observe.replica_text import OutputTail, ReplicaMask, masked_status

VALUE = 'plum/"orchard" &17é'
FORMS = {
    "plain": VALUE,
    "url": quote(VALUE, safe=""),
    "form": quote_plus(VALUE),
    "json": json.dumps(VALUE),
    "go": json.dumps(VALUE, ensure_ascii=False).replace("&", "\\u0026"),
    "hex": VALUE.encode().hex(),
    **{f"base64 after {user}": base64.b64encode(f"{user}{VALUE}@".encode()).decode() for user in ("", "a", "a:")},
}


def spec_with(**fields):
    return WorkloadSpec(containers=(Container(name="main", image="example/app", **fields),))


SPEC = spec_with(env=(EnvVar("DB_PASSWORD", VALUE),))


@pytest.fixture(params=["secret", "variable", "config map"])
def mask(request):
    kept = SecretValues([VALUE.encode()] if request.param == "secret" else [], replica="text-1")
    maps = (ConfigMapData("settings", {"API_TOKEN": VALUE}),) if request.param == "config map" else ()
    spec = SPEC if request.param == "variable" else spec_with()
    made = ReplicaMask("text-1", Assignment("text-1", spec=spec, config_maps=maps))
    del kept  # the replica's secrets are removed before its last result arrives
    return made


@pytest.mark.parametrize("form", FORMS.values(), ids=FORMS)
def test_each_encoding_is_masked_in_each_kind_of_text(mask, form):
    for method in (mask.message, mask.words, mask.output, mask.ending):
        assert re.fullmatch(r"exit code 1: \S{0,3}\[redacted\]\S{0,5} refused", method(f"exit code 1: {form} refused"))


def test_a_value_that_is_split_over_lines_is_masked(mask):
    assert mask.ending(f"before\n{VALUE[:7]}\n  {VALUE[7:]}\nafter") == "before\n[redacted]\nafter"


@pytest.mark.parametrize("length", range(1, 30))
def test_no_cut_leaves_a_part(mask, length):
    tail = OutputTail(mask)
    for character in f"with {VALUE}!":
        tail.add(character.encode())
    assert tail.line(length) == "with [redacted]!"[-length:]


def test_a_part_of_a_password_stays_in_the_errors_of_a_runtime():
    mask = ReplicaMask.of_spec("a-1", spec_with(env=(EnvVar("PASSWORD", "photos-123"),)))
    assert mask.message("cannot pull photos: photos-123") == "cannot pull photos: [redacted]"


@pytest.mark.parametrize(
    "fields",
    [
        {"env": (EnvVar("JWT_SECRET_OLD", "hunter2222"),)},
        {"process": ("serve", "--password", "hunter2222")},
        {"health_check": HealthCheck(("sh", "-c", "mysqladmin ping -u root -phunter2222"))},
        {"liveness_probe": Probe(exec=ExecProbe(("redis-cli", "-a", "hunter2222", "ping")))},
        {"startup_probe": Probe(exec=ExecProbe(("curl", "-fu", "x", "-u", "me:hunter2222", "localhost")))},
        {"readiness_probe": Probe(http=HttpProbe(headers={"Authorization": "Bearer hunter2222"}))},
    ],
)
def test_passwords_are_found_throughout_a_spec(fields):
    assert ReplicaMask.of_spec("a-1", spec_with(**fields)).output("not hunter2222") == "not [redacted]"


def test_a_coordinator_masks_what_an_older_agent_cut_and_sent():
    message = f"readiness probe failed: exit code 1: {VALUE[5:]}@db"
    sent = ReplicaStatus(message=message, containers=(ContainerStatus("main", message=message),))
    stored = masked_status("a-1", SPEC, sent)
    assert stored.message == stored.containers[0].message == "readiness probe failed: exit code 1: [redacted]@db"


# The modules that get a replica's output, and how each keeps it from viewers and channels.
READERS = {
    "supervisor/probes.py": "OutputTail(",
    "snapshots/hook.py": "OutputTail(",
    "logs/last_lines.py": "mask.ending(",
    "logs/follower.py": "masking.masker(",
    "steps/reporter.py": "ReplicaMask(",
    "steps/batches/output.py": "self._mask.output(",
    "steps/batches/result.py": "self.mask(",
}
# `logs`, `exec`, and the node's own files; and the installer's trial, whose replicas have no secret
ONLY_FOR_OPERATORS = {"cli/trial.py", "channels/server.py", "channels/exec_relay.py", "logs/recorder.py"}


def test_each_reader_of_a_replicas_output_uses_the_mask():
    root = Path(cloudless.agent.__file__).parent
    texts = {path.relative_to(root).as_posix(): path.read_text() for path in root.rglob("*.py")}
    reading = re.compile(r"\.output\(\)|\.log_path\(|batches\.STDERR")
    found = {name for name, text in texts.items() if reading.search(text) and not name.startswith("runtime/")}
    assert found - ONLY_FOR_OPERATORS == set(READERS), "pass the text through ReplicaMask, and list the module here"
    assert [name for name, call in READERS.items() if call not in texts[name]] == []


def test_a_password_within_a_secret_is_masked_in_logs_and_a_default_one_is_not():
    described = json.dumps({"password": 'a"b-1234567', "extra": json.dumps({"api_key": "heron-1234"})}).encode()
    connections = (b"postgres://etl:p%40ssW0rdLong@db?token=plum%2F12345", described, b"x://postgres:postgres@db")
    held = SecretValues(connections, replica="within")
    shown = ReplicaMask("within", None).output('p@ssW0rdLong plum/12345 a"b-1234567 heron-1234 postgres')
    assert (shown, held.replica) == (f"{'[redacted] ' * 4}postgres", "within")

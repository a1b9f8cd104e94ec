"""`cloudlessctl bucket`, and workloads that name a bucket, on a real fabric. curl is the independent S3 client."""

from __future__ import annotations

import json
import os
import random
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import BUSYBOX, build_image
from cloudless.testing.ctl import items
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.leaks import holding
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("buckets"), pytest.mark.timeout(400)]

IMAGE = "cloudless.local/curl:1"
PATIENT = ("--request-timeout", "120s")
# Prints the body and the status. Uses only the AWS_* variables.
S3 = """s3() {
  path=$1; shift
  echo "user = $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" | ${CURL:-curl} -q -sS -K - --noproxy '*' \\
    --retry 8 --retry-connrefused \\
    ${AWS_CA_BUNDLE:+--cacert "$AWS_CA_BUNDLE"} --aws-sigv4 "aws:amz:$AWS_REGION:s3" \\
    -H x-amz-content-sha256:UNSIGNED-PAYLOAD -w ' %{http_code}\\n' "$@" "$AWS_ENDPOINT_URL/$path"
}
"""


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    require_containerd()
    if shutil.which("curl") is None:
        missing("curl is not installed")
    directory, agents = tmp_path_factory.mktemp("buckets"), [AgentPlan("n1", 1, settings={"log-level": "debug"})]
    with running_fabric(directory, tag="tbckt", agents=agents, in_process_ctl=True) as local:
        yield local


@pytest.fixture
def bucket(fabric):
    """Runs `cloudlessctl bucket`, with a gateway."""
    fabric.ctl("label", "node", "n1", f"{GATEWAY_LABEL}=true")
    return lambda *words, **options: fabric.ctl("bucket", *map(str, words), *PATIENT, **options)


def shell(exports, script):
    command = ["sh", "-c", f'eval "$1"\n{S3}{script}', "sh", exports]
    return subprocess.run(command, env={"PATH": os.environ["PATH"]}, capture_output=True, text=True, check=True).stdout


def tree(root):
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


def curl_image(fabric):
    """Returns the command that runs curl in it."""
    curl = Path(shutil.which("curl"))
    listed = subprocess.run(["ldd", curl], capture_output=True, text=True, check=True).stdout
    libraries = {f"/lib/{name}": Path(path).read_bytes() for name, path in re.findall(r"(\S+) => (/\S+)", listed)}
    loader = Path(re.search(r"(/\S*/ld-\S+)", listed)[1])
    build_image(fabric.directory / "curl.tar", IMAGE, binaries=[BUSYBOX, curl, loader], files=libraries)
    fabric.ctl("image", "import", str(fabric.directory / "curl.tar"))
    return f"/bin/{loader.name} --library-path /lib /bin/curl"


def apply(fabric, kind, name, spec):
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))


def output_of(fabric, workload):
    def finished():
        text = fabric.ctl("logs", f"workload/{workload}", check=False).stdout
        return "the end" in text and text

    return fabric.wait_for(finished, what=f"the output of {workload}", timeout_s=180)


def test_workloads_reach_their_bucket_with_the_variables_alone(fabric):
    fabric.ctl("label", "node", "n1", f"{GATEWAY_LABEL}-", check=False)
    script = S3 + (
        's3 "$CLOUDLESS_BUCKET/note" -X PUT -d hello; s3 shared/note; s3 private/note; '
        'echo "$AWS_REGION $AWS_ACCESS_KEY_ID $(echo $AWS_SECRET_ACCESS_KEY | tr 0-9a-f g-v)"; '
        "echo the end; exec sleep 900"
    )

    def start(name, container, **spec):
        container = {"name": "main", "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}}, **container}
        apply(fabric, "Workload", name, {"containers": [container], "termination": {"gracePeriod": "1s"}, **spec})

    apply(fabric, "NetworkPolicy", "closed", {"ingress": {}, "egress": {}})
    container = {
        "image": IMAGE,
        "command": ["sh", "-c", script],
        "env": [{"name": "CURL", "value": curl_image(fabric)}],
    }
    start("writer", container, bucket={"name": "shared"}, egress={})
    fabric.wait_for(
        lambda: "bucket default/shared does not exist" in json.dumps(items(fabric, "replicas")),
        what="the cause in the replica's status",
        timeout_s=120,
    )
    for name in ("private", "shared"):
        fabric.ctl("bucket", "create", name)
    written = output_of(fabric, "writer")
    assert re.findall(r" (\d{3})$", written, re.MULTILINE) == ["200", "200", "403"], written
    assert "hello 200" in written

    fabric.ctl("delete", "networkpolicy", "closed")
    process = {"process": ["/bin/sh", "-c", script], "env": [{"name": "AWS_REGION", "value": "eu-west-1"}]}
    start("reader", process, bucket={"name": "shared", "readOnly": True})
    read = output_of(fabric, "reader")
    assert re.findall(r" (\d{3})$", read, re.MULTILINE) == ["403", "200", "403"], read
    assert "eu-west-1 CLR-reader" in read

    # The workloads print their secrets in another alphabet, so that their own logs do not match.
    back = str.maketrans("ghijklmnopqrstuv", "0123456789abcdef")
    secrets = [re.search(r"\b[g-v]{40}\b", text)[0].translate(back) for text in (written, read)]
    shown = fabric.ctl("describe", "workloads").stdout + fabric.ctl("describe", "replicas").stdout
    assert not any(secret in shown for secret in secrets)
    files = [path for secret in secrets for path in holding(secret.encode(), fabric.directory)]
    assert files, "replicas keep their secrets in file systems in memory"
    assert [path for path in files if path.stat().st_dev == fabric.directory.stat().st_dev] == []

    assert "used by workload reader, writer" in fabric.ctl("delete", "bucket", "shared", check=False).stderr
    assert f"label node NAME {GATEWAY_LABEL}=true" in fabric.ctl("bucket", "credentials", "shared", check=False).stderr
    fabric.ctl("delete", "workload", "reader", "writer")


def test_credentials_work_in_a_shell_until_they_are_revoked(fabric, bucket, tmp_path):
    bucket("create", "photos", "--expire-after", "30d", "--quota", "1Gi")
    options = ("photos", "--ca-file", tmp_path / "it's $(a) b" / "ca.pem")
    exports = bucket("credentials", *options, "-o", "env").stdout
    assert [shlex.split(line)[1].partition("=")[0] for line in exports.splitlines()] == [
        *("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_ENDPOINT_URL", "AWS_REGION", "AWS_CA_BUNDLE")
    ]
    assert shell(exports, "s3 photos/cat -X PUT -d meow; s3 photos/cat").endswith("meow 200\n")

    again = json.loads(bucket("credentials", "photos", "-o", "json").stdout)
    assert again["secretAccessKey"] in exports
    keys = bucket("keys", "photos", "-o", "json").stdout
    assert [key["accessKeyId"] for key in json.loads(keys)["items"] if key["name"] == "default"] == [
        again["accessKeyId"]
    ]
    assert again["secretAccessKey"] not in keys
    assert re.search(r"photos +hot +1/3 \(degraded\) +1 +4 of 1Gi", fabric.ctl("get", "buckets").stdout)
    assert re.search("Health: +Degraded.*objects after 30d", bucket("describe", "photos").stdout, re.DOTALL)

    bucket("revoke", again["accessKeyId"])
    assert re.search("InvalidAccessKeyId.* 403", shell(exports, "s3 photos/cat"), re.DOTALL)
    bucket("delete", "photos", "--destroy-objects")
    assert "photos" not in fabric.ctl("get", "buckets").stdout


def test_files_make_the_round_trip_and_the_emptied_bucket_is_deleted(bucket, tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_PROFILE", "no-such-profile")
    files = {"a b+%.txt": b"text", "empty": b"", "d/e/\u00e9": b"deep", "large": random.Random(1).randbytes(17 * 2**20)}
    for name, data in files.items():
        (tmp_path / "in" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "in" / name).write_bytes(data)
    (tmp_path / "in" / "link").symlink_to(tmp_path / "in" / "d")
    bucket("create", "files", "--versioning")
    assert "skipped" in bucket("cp", "-r", tmp_path / "in", "s3://files/up").stderr
    bucket("cp", "-r", "s3://files/up", "s3://files/copy")
    bucket("cp", "-", "s3://files/copy/../escape", stdin="piped")
    assert bucket("cp", "s3://files/copy/../escape", "-").stdout == "piped"

    done = bucket("cp", "-r", "s3://files/copy", tmp_path / "out" / "inner", check=False)
    assert (done.returncode, "not a relative path" in done.stderr) == (1, True)
    assert tree(tmp_path / "out") == {f"inner/{name}": data for name, data in files.items()}
    assert bucket("cp", "s3://files/missing", tmp_path / "out", check=False).returncode == 3

    def listed(*words):
        return [each["key"] for each in json.loads(bucket("ls", *words, "-o", "json").stdout)["items"]]

    assert listed("s3://files/up/") == ["up/a b+%.txt", "up/d/", "up/empty", "up/large"]
    assert bucket("rm", "-r", "s3://files/u", check=False).returncode == 3
    assert bucket("rm", "-r", "s3://files/copy").stdout == "deleted 5 objects\n"
    bucket("rm", "s3://files/up/empty", "s3://files/up/large")
    assert listed("s3://files", "-r") == ["up/a b+%.txt", "up/d/e/\u00e9"]
    assert "--destroy-objects" in bucket("delete", "files", check=False).stderr
    bucket("rm", "s3://files", "-r", "--all-versions")
    bucket("delete", "files")

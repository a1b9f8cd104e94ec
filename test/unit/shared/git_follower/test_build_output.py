"""The end of a failed build's output becomes the app's status, which viewers and notifications get."""

import base64

import pytest

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.errors import FailedPrecondition
from cloudless.git_follower import build_job, build_script
from cloudless.manifest.local_work import ImageBuild

ARGUMENT, VARIABLE, IN_FILE = "kq83-zzv1-argument", "wm27-xxu9-variable", "jd61-yyt4-file"


class Coordinator:
    def __init__(self):
        self.failures = []

    def call(self, method, request):
        if method == "WaitForGitWork":
            return pb.WaitForGitWorkResponse(work=[pb.GitWork(app="shop")])
        if method == "GetGitSecrets":
            return pb.GetGitSecretsResponse(env=f"LICENCE='{VARIABLE}'\n".encode())
        return self.failures.append(request.failure)


@pytest.mark.parametrize(
    "printed",
    [
        f"RUN npm --key {ARGUMENT}",
        f"RUN fetch {VARIABLE}",
        IN_FILE,
        base64.b64encode(IN_FILE.encode()).decode(),
        f"{ARGUMENT[:9]}\n{ARGUMENT[9:]}",
        ARGUMENT + "." * 1176,  # the limit of the message cuts it
    ],
    ids=["argument", "variable", "secret", "base64", "split", "cut"],
)
def test_a_failed_build_reports_no_secret(tmp_path, monkeypatch, printed):
    work, private, api = tmp_path / "work", tmp_path / "private", Coordinator()
    work.mkdir()
    private.mkdir()
    (work / "npmrc").write_text(f"{IN_FILE}\n")
    options = (f"--secret=id=npm,src={work}/npmrc", "--secret=id=other,env=OTHER")
    build = ImageBuild("compose.yaml:3", "web", "web", str(work), args={"KEY": ARGUMENT}, options=options)
    monkeypatch.setattr(build_job, "prepare", lambda *_: (pb.ApplyGitCommitRequest(app="shop"), {"0a": build}, {}))
    build_job.fetch(api, work, private)
    (work / build_script.LOG).write_text(f"building web\n{printed}\nexit status 1\n")
    with pytest.raises(FailedPrecondition) as raised:
        build_job.apply(api, work, private, namespace="default")
    (failure,) = api.failures
    assert failure == str(raised.value)
    assert "exit status 1" in failure
    assert [each for each in ("kq83", "argument", "xxu9", "yyt4", printed) if each in failure] == []

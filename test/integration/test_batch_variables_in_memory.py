"""A node without a tmpfs, such as a phone, keeps the variables of a batch's user off its disk."""

import gc
import uuid

from cloudless.agent.runtime.process import memory, users
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.agent.runtime_api import Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.batch import world
from cloudless.core import batch_variables
from cloudless.core import spec as s
from cloudless.observe import redaction
from cloudless.testing.waiting import eventually


async def test_the_loop_has_them_and_a_new_agent_masks_them_although_no_file_does(tmp_path, monkeypatch):
    password, prefix = uuid.uuid4().hex, f"cloudless-test-{uuid.uuid4().hex[:8]}"
    data = world.secret_data({"API_KEY": password})
    monkeypatch.setattr(memory, "problem", lambda: "/dev/shm is not a tmpfs")
    monkeypatch.setattr(memory, "_PARENT", tmp_path)
    monkeypatch.setattr(users, "is_root", lambda: False)

    async def read_secret(*_):
        return data

    async def started():
        runtime = ProcessRuntime(tmp_path / "state", clock=SystemClock(), cgroup_prefix=prefix, read_secret=read_secret)
        await runtime.start()
        return runtime

    script = f'{batch_variables.SHELL_LINE}; echo "${{#API_KEY}}"; sleep 60; :'
    source = s.EnvSource(secret_ref=s.EnvReference(batch_variables.secret_of("map-1")))
    container = s.Container(name="main", process=("sh", "-c", script), env_from=(source,))
    spec = s.WorkloadSpec(containers=(container,), batch=s.BatchWorker(workflow="map-1"))
    sandbox, runtime = Sandbox("r1", "default", "map-1", 1, spec), await started()
    try:
        await runtime.ensure_sandbox(sandbox)
        await runtime.prepare_image(sandbox, container, tell=lambda *_: None)
        await runtime.start_container(sandbox, container, attempt=0)
        log = runtime.log_path("r1", "main")
        await eventually(lambda: log.read_text() == "32\n")
        stored = b"".join(path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())
        assert [name for name, value in data.items() if value in stored or value.hex().encode() in stored] == []
        assert password not in redaction.masker("r1")(password)

        await runtime.close()
        del runtime
        gc.collect()
        runtime = await started()
        assert password not in redaction.masker("r1")(password)
    finally:
        await runtime.purge()

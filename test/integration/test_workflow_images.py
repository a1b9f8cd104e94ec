"""The images of workflows, which no registry has, on real nodes that come and go."""

import json
from pathlib import Path

import pytest

from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.dev.fabric import AgentPlan
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.images.layered_image import Member, write_image
from cloudless.testing.images.python_image import libraries

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.timeout(600)]

PROGRAM = "/usr/bin/true"


def test_a_later_node_gets_a_copy_which_outlives_pruning_and_the_first_node(tmp_path):
    require_containerd()
    first, second = AgentPlan("n1", 1), AgentPlan("n2", 2)
    with running_fabric(tmp_path / "f", tag="twfimg", agents=[first], isolated=True, in_process_ctl=True) as fabric:

        def imported(name):
            files = [Member(x[1:], Path(x).read_bytes(), mode=0o755) for x in (PROGRAM, *libraries([PROGRAM]))]
            archive = write_image(tmp_path / "i.tar", name, [*files, Member("name", name)], config={})
            fabric.ctl("image", "import", str(archive))
            return next(each["digest"] for each in listed("n1") if each["reference"].endswith(name))

        def listed(node):
            return json.loads(fabric.ctl("image", "list", "--node", node, "-o", "json").stdout)["items"]

        def apply(*images):
            jobs = [{"containers": [{"name": "main", "image": each, "command": [PROGRAM]}]} for each in images]
            spec = {"steps": [{"name": f"s{at}", "job": job} for at, job in enumerate(jobs)]}
            head = {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": {"name": "weekly"}}
            fabric.ctl("apply", "-f", "-", stdin=json.dumps(head | {"spec": spec}))

        def wait_for_copies(*expected):
            def found():
                (workflow,) = fabric.get("workflows")
                images = workflow["status"].get("source", {}).get("images", ())
                return [(each.get("nodes", []), each.get("atRisk", False)) for each in images] == list(expected)

            fabric.wait_for(found, what=f"the copies {expected}", timeout_s=120)

        old, new = (imported(f"{BUILT_REGISTRY}/dags:{tag}") for tag in ("old", "new"))
        unused = imported("unused:1")
        imported("etl:1")
        apply(f"{BUILT_REGISTRY}/dags@{old}")
        fabric.ctl("run", "workflow/weekly", "--wait")
        apply(f"{BUILT_REGISTRY}/dags@{new}", "etl:1")
        wait_for_copies((["n1"], False), (["n1"], False))

        fabric.start_agent(second)
        wait_for_copies((["n1", "n2"], False), (["n1", "n2"], False))
        fabric.ctl("image", "prune", "--unused-for", "0s")
        kept = {each["digest"] for each in listed("n1")}
        assert ({old, new} <= kept, unused in kept) == (True, False)

        fabric.stop("agent-n1")
        fabric.purge_agent(first)
        fabric.ctl("delete", "node", "n1", "--force")
        wait_for_copies((["n2"], True), (["n2"], True))
        fabric.ctl("run", "workflow/weekly", "--wait")
        fabric.stop("agent-n2")
        fabric.purge_agent(second)

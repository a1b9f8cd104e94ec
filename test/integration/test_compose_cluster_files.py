"""The files of the shipped Compose cluster, as Docker Compose reads them. `test_compose.py` runs the cluster."""

import subprocess

import pytest
import yaml

from cloudless.testing.fixtures.docker import ROOT, program

SINGLE = ("-f", "docker-compose.yml")
THREE = (*SINGLE, "-f", "docker-compose.ha.yml")


@pytest.mark.parametrize("files", [SINGLE, THREE], ids=["single", "three"])
def test_the_observe_profile_is_well_formed(files):
    """These images are not built here, so they are not run."""
    settings = ("--env-file", "deployments/docker/observe.env")
    command = [program("docker-compose"), *files, *settings, "config"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    services = yaml.safe_load(done.stdout)["services"]
    assert services.keys() >= {"prometheus", "grafana", "loki", "jaeger", "alloy"}
    assert services["vps"]["environment"]["CLOUDLESS_TRACING_OTLP_ENDPOINT"] == "http://jaeger:4317"
    mounted = [volume.split(":")[0] for service in services.values() for volume in service.get("volumes", ())]
    assert [path for path in mounted if path.startswith(str(ROOT)) and not (ROOT / path).exists()] == []
    for entry in yaml.safe_load((ROOT / "deployments/docker/targets.yml").read_text()):
        name, _, port = entry["targets"][0].partition(":")
        assert services[name]["environment"]["CLOUDLESS_METRICS_LISTEN"].endswith(f":{port}")


def test_no_two_services_build_one_tag_and_none_needs_another_to_build_its_image():
    done = subprocess.run([program("docker-compose"), *THREE, "config"], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    services = yaml.safe_load(done.stdout)["services"]
    own = {name: each for name, each in services.items() if not each.get("profiles")}
    assert [name for name, each in own.items() if "build" not in each] == []
    assert len({each.get("image", name) for name, each in own.items()}) == len(own) == 7

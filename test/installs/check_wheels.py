"""Each dependency of the client has a wheel wherever users run it. gRPC has none for Windows on ARM."""

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PLATFORMS = (
    "x86_64-manylinux_2_28",
    "aarch64-manylinux_2_28",
    "x86_64-apple-darwin",
    "aarch64-apple-darwin",
    "x86_64-pc-windows-msvc",
)
CLIENTS = [(".", series, ("expressions",)) for series in ("3.14", "3.15")]
CLIENTS += [("sdk/python", series, ("expressions", "packages", "discovery")) for series in ("3.11", "3.15")]


@pytest.mark.parametrize("platform", PLATFORMS)
@pytest.mark.parametrize(("directory", "series", "extras"), CLIENTS)
def test_the_newest_allowed_version_of_each_dependency_has_a_wheel(user, tmp_path, directory, series, extras, platform):
    """pip takes that version even if it must compile it. The pins of Linux serve as the newest, so that a later release
    on the index changes no result."""
    pins = re.findall(r"(?m)^([\w.-]+)==([^;\s]+)(?:; .* != .*)?$", (ROOT / "constraints/constraints.txt").read_text())
    (tmp_path / "newest.txt").write_text("".join(f"{name}<={version}\n" for name, version in pins))
    project = tomllib.loads((ROOT / directory / "pyproject.toml").read_text())["project"]
    wanted = sum((project["optional-dependencies"][extra] for extra in extras), project["dependencies"])
    command = [sys.executable, "-m", "uv", "pip", "compile", "-", "--format=pylock.toml", f"--python={sys.executable}"]
    command += [f"--python-version={series}", f"--python-platform={platform}"]
    environment = user.environment | {"UV_CONSTRAINT": str(tmp_path / "newest.txt"), "MACOSX_DEPLOYMENT_TARGET": "13.0"}
    done = subprocess.run(command, input="\n".join(wanted), env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    packages = tomllib.loads(done.stdout)["packages"]
    assert "grpcio" in {each["name"] for each in packages}
    assert [f"{each['name']} {each['version']}" for each in packages if not each.get("wheels")] == []

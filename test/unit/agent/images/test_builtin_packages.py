"""A package that is missing from the follower's image would fail every commit of every app from git."""

import subprocess
import sys

from cloudless.agent.images.builtin_images import PROGRAMS

LOADED = """
import sys, cloudless.git_follower.build_job, cloudless.manifest.foreign.compose
packages = [name for name, each in sys.modules.items() if hasattr(each, "__path__")]
print(*(name.split(".")[1] for name in packages if name.startswith("cloudless.")))
"""


def test_the_followers_image_has_the_packages_that_it_imports():
    (program,) = (each for each in PROGRAMS if each.package == "git_follower")
    loaded = subprocess.run([sys.executable, "-c", LOADED], capture_output=True, text=True, check=True).stdout.split()
    assert set(loaded) - set(program.own_packages) == {program.package}

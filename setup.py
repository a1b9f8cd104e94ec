"""What pyproject.toml cannot say yet: a wheel carries the files from which it builds a release, and has the parts in C
only on request, so that one wheel serves every system and Python."""

import os
import runpy
import shutil
import sys
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_py import build_py

ROOT = Path(__file__).parent
RELEASE = ROOT / "cloudless/release"


def extensions() -> list[Extension]:
    """An editable installation wants them too. Without a compiler, they are left out."""
    if "editable_wheel" not in sys.argv and os.environ.get("BUILD_CLOUDLESS_EXTENSIONS") != "1":
        return []
    return [Extension(**each, optional=True) for each in runpy.run_path(str(RELEASE / "extensions.py"))["EXTENSIONS"]]


class BuildWithCarriedFiles(build_py):
    def run(self) -> None:
        if self.editable_mode:
            super().run()
            return
        shutil.rmtree(self.build_lib, ignore_errors=True)  # an earlier build may have modules that are gone
        super().run()
        for name, source in runpy.run_path(str(RELEASE / "checkout.py"))["carried_files"](ROOT).items():
            target = Path(self.build_lib, name)
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(source.read_bytes())


if __name__ == "__main__":
    setup(ext_modules=extensions(), cmdclass={"build_py": BuildWithCarriedFiles})

"""What pyproject.toml cannot say yet: parts in C are built where there is a compiler, and left out where there is none,
and a wheel carries the files from which it builds a release."""

import runpy
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_py import build_py

ROOT = Path(__file__).parent
RELEASE = ROOT / "cloudless/release"
EXTENSIONS = [Extension(**each, optional=True) for each in runpy.run_path(str(RELEASE / "extensions.py"))["EXTENSIONS"]]


class BuildWithCarriedFiles(build_py):
    def run(self) -> None:
        super().run()
        if self.editable_mode:
            return
        for name, source in runpy.run_path(str(RELEASE / "checkout.py"))["carried_files"](ROOT).items():
            target = Path(self.build_lib, name)
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(source.read_bytes())


if __name__ == "__main__":
    setup(ext_modules=EXTENSIONS, cmdclass={"build_py": BuildWithCarriedFiles})

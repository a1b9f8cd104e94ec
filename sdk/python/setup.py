"""Copies the public modules of the client, and all that they import, from the checkout to `staged`."""

import shutil
from modulefinder import ModuleFinder
from pathlib import Path

from setuptools import setup

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parents[1]
STAGED = HERE / "staged"
# The public modules, and those that are imported by a computed name.
ROOTS = (
    "client/**/*.py",
    "dask/*.py",
    "api/**/*.py",
    "resources/**/*.py",
    "contexts.py",
    "errors.py",
    "core/model.py",
    "core/policy.py",
    "core/service.py",
    "core/spec.py",
    "discovery/mdns.py",
)
DATA = ("*.json", "*.yaml", "*.pyi", "py.typed")


def imported_sources() -> set[Path]:
    finder = ModuleFinder(path=[str(CHECKOUT)])
    for source in (path for pattern in ROOTS for path in (CHECKOUT / "cloudless").glob(pattern)):
        finder.import_hook(".".join(source.relative_to(CHECKOUT).with_suffix("").parts).removesuffix(".__init__"))
    files = (Path(module.__file__) for module in finder.modules.values() if module.__file__)
    return {file for file in files if file.suffix == ".py"}


def stage() -> None:
    for leftover in (STAGED, HERE / "build"):
        shutil.rmtree(leftover, ignore_errors=True)
    sources = imported_sources()
    directories = {source.parent for source in sources}
    data = {file for directory in directories for pattern in DATA for file in directory.glob(pattern)}
    for file in sources | data:
        copy = STAGED / file.relative_to(CHECKOUT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
    shutil.copyfile(CHECKOUT / "LICENSE", STAGED / "cloudless/LICENSE")


if (CHECKOUT / "cloudless/client").is_dir():  # a source distribution has only the staged files
    stage()
setup()

"""The API's comments and the manual name only modules that exist."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
PAGES = [*ROOT.glob("proto/**/*.proto"), *ROOT.glob("docs/*.md"), *ROOT.glob("docs/contributing/*.md")]
# `cloudless.api` is also protobuf's package, and `cloudless.dev` the domain of labels.
DOTTED = re.compile(r"(?<![\w./-])cloudless\.(?!api\b|dev\b)([a-z_0-9]+(?:\.[a-z_0-9]+)+)")


def exists(name):
    """Whether the name is a module, or something that a module mentions."""
    *packages, last = name.split(".")
    parent = ROOT.joinpath("cloudless", *packages)
    if (parent / last).is_dir() or (parent / f"{last}.py").exists():
        return True
    modules = (parent.with_suffix(".py"), parent / "__init__.py")
    return any(re.search(rf"\b(def {last}|{last} =)", each.read_text()) for each in modules if each.exists())


def test_every_named_module_exists():
    named = {(name, page.name) for page in PAGES for name in DOTTED.findall(page.read_text())}
    ours = [(name, page) for name, page in named if (ROOT / "cloudless" / name.partition(".")[0]).is_dir()]
    assert ours
    assert [(name, page) for name, page in ours if not exists(name)] == []

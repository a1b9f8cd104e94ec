"""Names the parts of a bundle, and the roles and Python distributions that need each."""

from collections.abc import Iterable, Mapping
from typing import Final

NODE: Final = "node"  # the interpreter, the installer, the units, the updater and the agent; always first
WASM: Final = "wasm"
AWS: Final = "aws"
EXPRESSIONS: Final = "expressions"
GIT: Final = "git"
COORDINATOR: Final = "coordinator"
CLI: Final = "cli"
ALL: Final = (NODE, WASM, AWS, EXPRESSIONS, GIT, COORDINATOR, CLI)  # in the bundle's order

OF_ROLE: Final[Mapping[str, tuple[str, ...]]] = {
    "agent": (NODE,),
    "coordinator": (NODE, AWS, EXPRESSIONS, COORDINATOR, CLI),
}
# The distributions that an agent uses for only some work. Each part also has their requirements, unless NODE does.
OPTIONAL: Final[Mapping[str, tuple[str, ...]]] = {
    WASM: ("wasmtime",),
    AWS: ("botocore",),
    EXPRESSIONS: ("cel-expr-python",),
    GIT: ("dulwich", "paramiko"),
}
# In no part, because they would add 40 MB to each coordinator's download: see `host.package_tools`.
FETCHED_ON_USE: Final = ("uv", "py-rattler")


def providing(distributions: Iterable[str]) -> tuple[str, ...]:
    """Returns the parts that an agent needs besides NODE to import these distributions."""
    wanted = set(distributions)
    return tuple(part for part, names in OPTIONAL.items() if wanted.intersection(names))

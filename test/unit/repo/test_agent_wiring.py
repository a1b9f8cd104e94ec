"""The agent's wiring stays short, and gives each part all that it needs in its constructor."""

import ast
from pathlib import Path

import pytest

AGENT = Path(__file__).parents[3] / "agent"
NAMES = (
    "assembly.py access_role.py ingress_role.py node_network.py runtime_discovery.py session/discovery.py "
    "session/fingerprint.py stand_in/link.py stand_in/process.py proxy/node.py"
)
WIRING = [*sorted(AGENT.glob("subsystems/*.py")), *(AGENT / name for name in NAMES.split())]
MESSAGES = {"table.more"}  # fields of API messages, which are no parts


@pytest.mark.parametrize("file", WIRING, ids=lambda file: str(file.relative_to(AGENT)))
def test_functions_are_short_and_set_nothing_on_other_objects(file):
    nodes = list(ast.walk(ast.parse(file.read_text())))
    functions = (node for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef))
    assert [function.name for function in functions if function.end_lineno - function.lineno >= 80] == []
    stores = (node for node in nodes if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store))
    assert {ast.unparse(store) for store in stores if ast.unparse(store.value) != "self"} <= MESSAGES

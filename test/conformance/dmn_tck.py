"""Runs cases of the DMN TCK, which are not part of the project.

python test/conformance/dmn_tck.py TCK/TestCases/compliance-level-2
"""

from __future__ import annotations

import math
import sys
from pathlib import Path

from defusedxml import ElementTree

from cloudless.resources.workflow.bpmn import document
from cloudless.resources.workflow.bpmn.dmn import DecisionFile
from cloudless.testing.workflow.expressions import evaluated
from cloudless.workflow.engine.values.budget import Budget
from cloudless.workflow.expressions.context import ExpressionError

XSI = "{http://www.w3.org/2001/XMLSchema-instance}"
READERS = {"decimal": float, "double": float, "boolean": lambda text: text == "true"}


def value_of(node):
    if (items := node.find("{*}list")) is not None:
        return [value_of(each) for each in items]
    if (value := node.find("{*}value")) is None:
        return {each.get("name"): value_of(each) for each in node.findall("{*}component")} or None
    read = READERS.get(value.get(XSI + "type", "").rpartition(":")[2], str)
    return None if value.get(XSI + "nil") == "true" else read(value.text or "")


def agree(found, expected):
    if type(expected) is float:  # the cases give rounded numbers
        return type(found) in (int, float) and math.isclose(found, expected, rel_tol=0, abs_tol=1e-8)
    return found == expected


def failures_of(case, model):
    variables = {each.get("name"): value_of(each) for each in case.findall("{*}inputNode")}
    for node in case.findall("{*}resultNode"):
        try:
            file = DecisionFile(document.decode(model.read_bytes()), Budget())
            ids = {each.get("name"): key for key, each in file.decisions.items()}
            value = file.compile(ids[node.get("name")], "result")
            found = evaluated(value.language, value.text, variables)["result"]
        except (document.Unreadable, ExpressionError) as error:
            found = error
        if not agree(found, expected := value_of(node.find("{*}expected"))):
            yield f"{node.get('name')} is {found!r}, not {expected!r}"


def main(directory):
    passed = []
    for path in sorted(directory.glob("*/*-test-*.xml")):
        cases = ElementTree.parse(path).getroot()
        for case in cases.findall("{*}testCase"):
            if failures := list(failures_of(case, path.with_name(cases.findtext("{*}modelName")))):
                print(path.stem, case.get("id"), *failures)
            passed.append(not failures)
    print(f"{sum(passed)} of {len(passed)} cases pass")
    return 0 if passed and all(passed) else 1


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))

"""An installation without the extra `expressions`, as on musl."""

import subprocess
import sys

import pytest

WORKFLOW = """
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: sum}
spec:
  steps:
    - name: add
      set: {total: "${{ 1 + 2 }}"}
"""
WITHOUT = "import sys; sys.modules.update(cel_expr_python=None, re2=None); "


@pytest.mark.slow
def test_apply_leaves_expressions_to_the_coordinator_and_validate_names_the_extra(tmp_path):
    path = tmp_path / "sum.yaml"
    path.write_text(WORKFLOW)
    command = [sys.executable, "-c", WITHOUT + "from cloudless.ctl.main import main; sys.exit(main())"]
    done = subprocess.run([*command, "workflow", "validate", path], capture_output=True, text=True)
    # Reading the manifest, as `apply` does too, would have failed with status 2.
    assert done.returncode == 1, done.stderr
    assert "cannot check workflow/sum" in done.stderr
    assert "the extra [expressions]" in done.stderr

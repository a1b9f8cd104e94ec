import importlib
import subprocess
import sys

import pytest

from cloudless.moved_modules import MOVED


def test_each_old_name_is_the_module_of_the_new_name():
    for old, new in MOVED.items():
        assert importlib.import_module(f"cloudless.{old}") is importlib.import_module(f"cloudless.{new}")


def test_every_form_of_import_works():
    import cloudless.core.workflow.graph
    from cloudless import backup
    from cloudless.core.workflow.schemas import violation
    from cloudless.workflow.engine.model import graph
    from cloudless.workflow.engine.values import schemas

    assert cloudless.core.workflow.graph is graph
    assert graph.__spec__.name == "cloudless.workflow.engine.model.graph"
    assert violation is schemas.violation
    assert backup.__name__ == "cloudless.backups.control_plane.file_format"


def test_a_module_that_never_existed_is_not_found():
    with pytest.raises(ModuleNotFoundError, match=r"cloudless\.core\.workflow\.nothing"):
        importlib.import_module("cloudless.core.workflow.nothing")


def test_an_old_name_can_be_run_as_a_program():
    command = [sys.executable, "-m", "cloudless.testing.postgres_image", "--help"]
    assert "usage" in subprocess.run(command, capture_output=True, text=True, check=True).stdout

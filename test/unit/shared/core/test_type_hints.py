"""`field_hints` agrees with the standard library."""

import dataclasses
import typing

import pytest

from cloudless.core import model, spec
from cloudless.core.type_hints import field_hints
from cloudless.manifest import documents


@pytest.mark.parametrize("extras", [False, True])
@pytest.mark.parametrize("module", [spec, model])
def test_field_hints_are_those_of_typing(module, extras: bool) -> None:
    for cls in (documents.Manifest, *filter(dataclasses.is_dataclass, vars(module).values())):
        if isinstance(cls, type):
            assert field_hints(cls, include_extras=extras) == typing.get_type_hints(cls, include_extras=extras)

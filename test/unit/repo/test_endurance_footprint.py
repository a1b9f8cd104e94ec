"""The endurance test tells a leak from a cache that fills and from a single peak."""

import pytest

from cloudless.testing.endurance import footprint


@pytest.mark.parametrize(
    ("values", "found"),
    [
        ([80, 120, 140, 141, 140, 142, 141, 143, 142], []),
        ([140, 140, 140, 141, 140, 142, 141, 190, 142], []),
        ([100, 104, 108, 112, 116, 120, 124, 128, 132], ["agent: from 112 to 124 MiB resident"]),
    ],
)
def test_only_steady_growth_counts(values, found):
    assert footprint.growing([{("agent", "MiB resident"): each} for each in values]) == found

"""Defines an age that no image has, for a request to prune only the images that it names."""

from __future__ import annotations

from typing import Final

EVER_MS: Final = 2**53

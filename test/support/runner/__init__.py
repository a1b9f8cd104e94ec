"""Runs the gate and the soak in named parts, for `scripts/test` and `scripts/soak`."""

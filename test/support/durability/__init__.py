"""Programs that are killed while they write, and the checks of what survives."""

"""The App kind in `cloudlessctl`."""

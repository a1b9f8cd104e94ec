"""The Note kind in `cloudlessctl`."""

"""The Volume kind in `cloudlessctl`."""

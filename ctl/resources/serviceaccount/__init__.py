"""The ServiceAccount kind in `cloudlessctl`."""

"""Events in `cloudlessctl`."""

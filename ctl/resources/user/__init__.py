"""Users in `cloudlessctl`."""

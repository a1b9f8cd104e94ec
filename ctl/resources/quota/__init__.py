"""The Quota kind in `cloudlessctl`."""

"""Join tokens in `cloudlessctl`."""

"""Services in `cloudlessctl`."""

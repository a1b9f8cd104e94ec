"""The NetworkPolicy kind in `cloudlessctl`."""

"""The Autoscaler kind in `cloudlessctl`."""

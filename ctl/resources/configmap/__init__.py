"""The ConfigMap kind in `cloudlessctl`."""

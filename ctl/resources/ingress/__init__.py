"""The Ingress kind in `cloudlessctl`."""

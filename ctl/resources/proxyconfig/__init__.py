"""The ProxyConfig kind in `cloudlessctl`."""

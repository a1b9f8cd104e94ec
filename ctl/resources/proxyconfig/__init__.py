"""Implements the ProxyConfig kind in `cloudlessctl`."""

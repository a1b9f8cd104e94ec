"""The HostGrant kind in `cloudlessctl`."""

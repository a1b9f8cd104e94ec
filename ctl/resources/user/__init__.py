"""Users and join tokens in `cloudlessctl`."""

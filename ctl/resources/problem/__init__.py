"""Problems in `cloudlessctl`."""

"""The Bucket kind in `cloudlessctl`."""

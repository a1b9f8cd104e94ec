"""The Workflow kind in `cloudlessctl`."""

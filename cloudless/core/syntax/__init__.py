"""Parses the small formats in manifests: quantities, labels, selectors, host names and schedules."""

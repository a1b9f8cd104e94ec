"""Generates the references, the dashboards and the blocking client: see scripts/docs."""

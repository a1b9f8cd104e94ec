"""Drives the web console in Chromium, on a fabric with sample data."""

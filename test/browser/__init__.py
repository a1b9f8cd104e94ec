"""Tests that drive the console in Chromium. As a package, they can share fixtures that end with the last of them."""

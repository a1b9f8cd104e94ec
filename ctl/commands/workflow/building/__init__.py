"""Implements `workflow build`, which adds a layer of code and packages to a base image, and saves it as an archive."""

"""Builds the unsigned files of a release.

A bundle is CPython from conda-forge, the wheels that `constraints/bundle.json` pins, and Cloudless. Each package
becomes a segment, which is a gzipped tar archive without an end. Segments are cached, and a bundle is their series.

output     the files of one build, and which of them are missing
bundle     packs segments, and joins them into parts and bundles
packages   downloads and unpacks the pinned packages
stripping  removes debug information from their libraries
program    lays out Cloudless itself, with its launchers and units
tools      runs pip, and the C compiler and setuptools of a release for servers
sbom       the bill of materials
lock       writes `constraints/bundle.json`
"""

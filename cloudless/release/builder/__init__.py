"""Builds the unsigned files of a release from a checkout.

`checkout` runs this package in a virtual environment of its own, which has the extra `release`. A bundle is CPython
from conda-forge (`interpreter`), the wheels that `constraints/` pins, and Cloudless with its C extensions (`bundle`).
"""

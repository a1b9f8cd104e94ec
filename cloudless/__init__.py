"""Cloudless: one elastic compute fabric from the devices that you already own."""

from cloudless import moved_modules

__version__ = "0.5.0"

moved_modules.install()

"""Implements the RPCs that list an app's restore points, and return the app to one."""

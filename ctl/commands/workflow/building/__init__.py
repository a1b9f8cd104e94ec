"""`workflow build`: `command` reads a `base` image, writes a `layer` of code and packages, and saves an `archive`."""

"""Manages the images in containerd: import, pull, signatures, export and pruning. Start with `image_service`."""

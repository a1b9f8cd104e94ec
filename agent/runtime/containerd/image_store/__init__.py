"""The images in containerd: import, pull, signatures, export to peers and pruning. `image_service` is the entry
point."""

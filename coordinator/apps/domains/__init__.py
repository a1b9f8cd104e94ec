"""The domains of apps, and the list of all ways into the fabric."""

"""`upgrade`: upgrades the coordinators and nodes through the fabric."""

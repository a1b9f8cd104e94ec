"""`login` and `logout`: `trust` verifies the fabric at first contact, and `flows` runs the login."""

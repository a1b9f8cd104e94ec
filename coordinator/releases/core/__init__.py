"""Makes pure decisions about releases and upgrades."""

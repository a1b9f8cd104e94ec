"""Pure decisions about releases and upgrades."""

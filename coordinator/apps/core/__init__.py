"""Pure decisions about apps."""

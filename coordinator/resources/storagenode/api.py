"""RPCs."""

SERVICERS = ()

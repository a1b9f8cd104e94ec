"""Serves the REST APIs of other workflow engines, as translations to our RPCs."""

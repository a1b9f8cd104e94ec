"""Object stores and snapshot repositories for tests."""

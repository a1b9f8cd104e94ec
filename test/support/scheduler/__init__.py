"""The reference scheduler, and random fabrics on which to compare it with the real one."""

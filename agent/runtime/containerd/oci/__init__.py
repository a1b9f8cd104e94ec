"""Builds a container's OCI runtime spec: users, capabilities, security profiles, namespaces, devices and cgroups."""

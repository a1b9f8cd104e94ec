"""Implements the Ingress kind.

`state` stores ingresses and the reports of ingress nodes, and `ownership` decides who may use a host. `table` builds
what those nodes serve, with `users` for basic authentication, and `feed` sends it. `status` says why a route does not
work. `wanted` is what the certificate controller needs.
"""

"""Implements login through an OpenID Connect provider, which yields an API token.

The coordinator is the provider's client: `provider` makes its requests, `id_tokens` validates the answer, and
`identity` maps the claims to a name and roles. A login in progress is stored nowhere; `tickets` seals it for the caller
to keep. `limits` bounds the work that unauthenticated callers cause, and `api` serves the RPCs.
`passwords` checks those of the fabric's own users, and `audiences` says whom the login of a site admits.
`ci_jobs` identifies CI jobs, which bring an ID token of their own system.
"""

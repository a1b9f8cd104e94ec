"""Pulls images: resolves a reference, fetches its blobs from mirrors, the registry or other nodes, and verifies them.

Registry data is untrusted. Documents are size-limited and hashed here; blobs are hashed by the store that receives
them. The registry is trusted only to resolve a tag.

Errors are FailedPrecondition, because a later attempt may succeed, with the reasons `ImageNotFound`,
`RegistryUnauthorized`, `DigestMismatch`, `PlatformMissing`, `BadManifest` and `CredentialsExposed`.
`RegistryUnavailable` is Unavailable.

May import: `core` and `runtime_api`.
"""

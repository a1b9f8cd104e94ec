"""Builds the link and the command with which an invited user logs in."""

from urllib.parse import urlencode

from cloudless.coordinator.network.ingress.links import console_url
from cloudless.coordinator.rpc.backend import Backend
from cloudless.resources.access.invitations import PAGE, SCHEME


def invitation_link(backend: Backend, invitation: str) -> str:
    """Returns an invitation's URL, with the secret in the fragment, which neither a preview nor an access log gets."""
    address = backend.api_addresses[0]
    values = {"invitation": invitation, "api": address, "ca": backend.authority.pinned_root_sha256}
    return f"{console_url(backend) or f'{SCHEME}://{address}'}{PAGE}#{urlencode(values, safe=':')}"


def login_command(backend: Backend, name: str) -> str:
    pin = backend.authority.pinned_root_sha256
    return f"cloudlessctl login {backend.api_addresses[0]} --user {name} --ca-hash sha256:{pin}"

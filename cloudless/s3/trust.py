"""Collects the CAs that may certify an S3 gateway: the fabric's, or for `storage.s3_certificate_file` any trusted
one."""

import ssl

from cloudless.host.tls_clients import client_context


def public_cas() -> str:
    """Returns, as PEM, the CAs that S3 clients trust by default."""
    from botocore.httpsession import get_cert_path

    return _pem(client_context(ca_file=get_cert_path(True)))


def with_system_cas(bundle: str) -> str:
    """Returns the PEM bundle with the public CAs and those of this machine added."""
    context = client_context()
    context.load_verify_locations(cadata=public_cas())
    return f"{bundle.rstrip()}\n{_pem(context)}"


def _pem(context: ssl.SSLContext) -> str:
    """Returns the context's CA certificates as one sorted PEM text."""
    return "".join(sorted(map(ssl.DER_cert_to_PEM_cert, context.get_ca_certs(binary_form=True))))

"""Runs the steps of an ACME order (RFC 8555) for one host, with certbot's `acme` library. Every call blocks.

A step reads the order's state from the CA and keeps nothing, so it may be repeated, also by another coordinator.
"""

import contextlib
import email.utils
import functools
import re
import ssl
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import requests
from acme import challenges, client, crypto_util, errors, messages
from josepy.errors import Error as JoseError
from josepy.json_util import field
from josepy.jwa import ES256
from josepy.jwk import JWKEC

from cloudless.aio.clock import Clock
from cloudless.config.acme import AcmeConfig
from cloudless.coordinator.network.ingress.issuance import renewal_info
from cloudless.coordinator.network.ingress.issuance.failure import AcmeFailure
from cloudless.host.tls_clients import client_context
from cloudless.identity.keys import load_key_pem

TIMEOUT_S: Final = 20
_NONCE_ATTEMPTS: Final = 5
_URL_MAX: Final = 2048
_RATE_LIMIT_MS: Final = 3_600_000  # used if the CA sends no Retry-After
_TOKEN: Final = re.compile(r"[A-Za-z0-9_-]{22,128}")
_REMEDIES: Final = {
    "rateLimited": "wait for the next attempt; an earlier one would be refused too",
    "dns": "point the name's A or AAAA records at the ingress nodes",
    "accountDoesNotExist": "wait for the next attempt, which registers the account again",
    "caa": "allow this CA in the domain's CAA records",
    "invalidContact": "correct it with `cloudlessctl domain https --contact`, or in acme.contact",
    "unsupportedContact": "correct it with `cloudlessctl domain https --contact`, or in acme.contact",
    "externalAccountRequired": "set acme.eab_key_id and acme.eab_key_file to the values from the CA",
    "rejectedIdentifier": "use a name that this CA certifies, or a secret",
}
_REACH: Final = (
    "point every A and AAAA record of the name at an ingress node, and open its port 80 to the internet; "
    "or list its domain in acme.dns_domains"
)
_PROPAGATE: Final = (
    "check that the provider serves the domain's public DNS; raise acme.dns_delay or acme.dns_timeout if it is slow, "
    "and set acme.dns_resolvers if this network has its own view of the domain"
)
# The library lacks the status `expired` (RFC 8555, section 7.1.6). Creating a status registers it.
_ENDED: Final = (
    messages.Status("expired"),
    messages.STATUS_INVALID,
    messages.STATUS_DEACTIVATED,
    messages.STATUS_REVOKED,
)
_CHECK_DIRECTORY: Final = "check the directory that `cloudlessctl domain https` shows"
_NAME_ROOT: Final = "name the CA's root with `cloudlessctl domain https --ca-file FILE`, or in acme.ca_file"


class _NewOrder(messages.NewOrder):
    replaces: str | None = field("replaces", omitempty=True)  # RFC 9773, section 5


@dataclass(frozen=True, slots=True)
class NewOrder:
    url: str
    token: str = ""  # empty for DNS-01, and if the account has recently validated the name
    key_authorization: str = ""
    dns_value: str = ""


@dataclass(frozen=True, slots=True)
class Progress:
    chain_pem: bytes = b""  # empty: ask again
    retry_after_ms: int = 0


class _Adapter(requests.adapters.HTTPAdapter):
    """Replaces urllib3's TLS context with one that trusts only the given CAs, or else the public ones."""

    def __init__(self, ca_file: str | None, ca_pem: str = "") -> None:
        super().__init__()
        self._ca_file, self._ca_pem = ca_file, ca_pem

    def cert_verify(self, conn: Any, url: str, verify: Any, cert: Any) -> None:
        """Configures verification, and drops the public CAs if a custom CA is given."""
        super().cert_verify(conn, url, verify, cert)
        if self._ca_pem:  # `requests` has added the public CAs
            conn.ca_certs = conn.ca_cert_dir = None

    def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
        """Returns the pool's attributes with this adapter's TLS context added."""
        host, pool = super().build_connection_pool_key_attributes(*args, **kwargs)
        return host, {**pool, "ssl_context": self._tls}

    @functools.cached_property
    def _tls(self) -> ssl.SSLContext:
        """Returns a TLS context that trusts the CA's PEM, or else its file, or else the default bundle."""
        if self._ca_pem:
            return client_context(ca_pem=self._ca_pem)
        return client_context(ca_file=self._ca_file or requests.utils.DEFAULT_CA_BUNDLE_PATH)


class _Network(client.ClientNetwork):
    retry_after = ""  # the header of the last response
    status = 0

    def remember(self, response: requests.Response, **_: object) -> None:
        """Records a response's status and Retry-After header."""
        self.retry_after = response.headers.get("Retry-After", "")
        self.status = response.status_code

    def post(self, *args: object, **kwargs: object) -> requests.Response:
        """Posts, and retries a rejected nonce several times. The library retries only once, and a busy CA may reject
        several."""
        for _ in range(_NONCE_ATTEMPTS - 1):
            try:
                return super().post(*args, **kwargs)
            except messages.Error as error:
                if error.code != "badNonce":
                    raise
        return super().post(*args, **kwargs)


class AcmeClient:
    """Acts for one ACME account. Several threads may use it; each call has its own connection and nonces."""

    def __init__(self, config: AcmeConfig, account_key_pem: bytes, clock: Clock, *, ca_pem: str = "") -> None:
        self._config, self._ca_pem = config, ca_pem
        self._clock = clock
        self._key = JWKEC(key=load_key_pem(account_key_pem))
        self._account: messages.RegistrationResource | None = None
        self._registering = threading.Lock()

    def order(self, host: str, key_pem: bytes, *, by_dns: bool = False, replaces: str = "") -> NewOrder:
        """Places an order for the host, and returns its URL and challenge. `replaces` is the `certificate_id` of the
        certificate that this renews. The CA sees the key only in `advance`. Raises AcmeFailure."""
        with self._session() as (acme, _):
            response = _place_order(acme, host, replaces if _renewal_url(acme) else "")
            url = response.headers.get("Location", "")
            if not url or len(url) > _URL_MAX:
                raise AcmeFailure("the CA gave the order no usable URL", _CHECK_DIRECTORY)
            for authorization_url in messages.Order.from_json(response.json()).authorizations:
                authorization = messages.Authorization.from_json(_post(acme, authorization_url).json())
                if authorization.status != messages.STATUS_VALID:
                    challenge = _challenge(authorization, by_dns).chall
                    token, validation = challenge.encode("token"), challenge.validation(self._key)
                    if not _TOKEN.fullmatch(token):
                        raise AcmeFailure("the CA's challenge has a malformed token", _CHECK_DIRECTORY)
                    return NewOrder(url, dns_value=validation) if by_dns else NewOrder(url, token, validation)
            return NewOrder(url)

    def check_directory(self) -> None:
        """Raises AcmeFailure unless the directory is that of an ACME CA. It creates no account."""
        with self._session(with_account=False) as (acme, _):
            acme.directory["newOrder"]

    def renewal(self, certificate_id: str) -> renewal_info.RenewalInfo:
        """Asks the CA when to renew a certificate; the result is empty if the CA offers no such information. Raises
        AcmeFailure."""
        with self._session() as (acme, network):
            if not certificate_id or not (url := _renewal_url(acme)):
                return renewal_info.RenewalInfo()
            answer = network.get(f"{url}/{certificate_id}").json()
            return renewal_info.parse(answer, retry_after_ms=self._delay_ms(network.retry_after))

    def advance(self, url: str, host: str, key_pem: bytes, *, by_dns: bool = False) -> Progress:
        """Asks for validation, finalises the order or fetches its certificate, whichever is next. Call it only while
        the challenge is served. Raises AcmeFailure."""
        with self._session() as (acme, network):
            order = messages.Order.from_json(_post(acme, url).json())
            if order.status == messages.STATUS_READY:
                csr_pem = crypto_util.make_csr(key_pem, [host])
                order = acme.begin_finalization(messages.OrderResource(body=order, uri=url, csr_pem=csr_pem)).body
            if order.status == messages.STATUS_VALID:
                return Progress(_post(acme, order.certificate).content)
            if order.status in (messages.STATUS_PENDING, messages.STATUS_INVALID):
                for authorization_url in order.authorizations:
                    self._validate(
                        acme, messages.Authorization.from_json(_post(acme, authorization_url).json()), order, by_dns
                    )
            if order.status in _ENDED:
                detail = _describe(order.error) if order.error else "it expired"
                raise AcmeFailure(f"the CA invalidated the order: {detail}", "a new order follows", order_lost=True)
            return Progress(retry_after_ms=self._delay_ms(network.retry_after))

    def _validate(
        self, acme: client.ClientV2, authorization: messages.Authorization, order: messages.Order, by_dns: bool
    ) -> None:
        """Asks the CA to validate a pending challenge. Raises AcmeFailure if the authorization has failed or ended."""
        for offered in authorization.challenges:
            if offered.error is not None and authorization.status == messages.STATUS_INVALID:
                what = f"the CA could not validate the name: {_describe(offered.error)}"
                code = offered.error.code or ""
                remedy = _PROPAGATE if by_dns and code != "caa" else _REMEDIES.get(code, _REACH)
                raise AcmeFailure(what, remedy, order_lost=True)
        if authorization.status in _ENDED and not order.error:
            what = f"the CA's authorization of the name is {authorization.status.name}"
            raise AcmeFailure(what, "a new order follows", order_lost=True)
        if authorization.status == order.status == messages.STATUS_PENDING:
            challenge = _challenge(authorization, by_dns)
            if challenge.status == messages.STATUS_PENDING:
                acme.answer_challenge(challenge, challenge.chall.response(self._key))

    @contextlib.contextmanager
    def _session(self, *, with_account: bool = True) -> Iterator[tuple[client.ClientV2, _Network]]:
        """Yields a connected client, by default with the account, and turns the library's errors into AcmeFailure."""
        config = self._config
        verify: Any = True if config.ca_file == Path() else str(config.ca_file)
        network = _Network(self._key, alg=ES256, verify_ssl=verify, user_agent="cloudless", timeout=TIMEOUT_S)
        network.session.mount("https://", _Adapter(None if verify is True else verify, self._ca_pem))
        network.session.hooks["response"].append(network.remember)
        # A proxy from the environment cannot reach this host's loopback.
        network.session.trust_env = urlsplit(config.directory_url).hostname not in ("localhost", "127.0.0.1", "::1")
        try:
            acme = client.ClientV2(client.ClientV2.get_directory(config.directory_url, network), network)
            if with_account:
                with self._registering:
                    network.account = self._account = self._account or self._register(acme)
            yield acme, network
        except AcmeFailure:
            raise
        except messages.Error as error:
            raise self._refusal(error, self._delay_ms(network.retry_after)) from None
        except requests.exceptions.SSLError as error:
            raise AcmeFailure(f"TLS to the CA failed: {error}", _NAME_ROOT) from None
        except OSError as error:  # those of `requests` included
            remedy = f"{_CHECK_DIRECTORY}, and the leading coordinator's network"
            raise AcmeFailure(f"cannot reach the CA: {error}", remedy) from None
        except (errors.Error, JoseError, ValueError, KeyError, TypeError, AttributeError) as error:
            what, delay_ms = f"unexpected answer from the CA: {error!r}", self._delay_ms(network.retry_after)
            remedy, gone = f"{_CHECK_DIRECTORY}, and the CA's status", network.status in (404, 410)
            raise AcmeFailure(what, remedy, order_lost=gone, retry_after_ms=delay_ms) from None
        finally:
            network.session.close()

    def _register(self, acme: client.ClientV2) -> messages.RegistrationResource:
        """Returns the account, and creates it or updates its contact if needed. It looks the account up first, because
        a key for external account binding may work only once."""
        contact = (f"mailto:{self._config.contact}",) if self._config.contact else ()
        try:
            account = acme.query_registration(messages.RegistrationResource(body=messages.NewRegistration()))
        except messages.Error as error:
            if error.code != "accountDoesNotExist":
                raise
            return acme.new_account(
                messages.NewRegistration.from_data(
                    email=self._config.contact or None,
                    terms_of_service_agreed=self._config.agree_to_terms,
                    external_account_binding=self._binding(acme),
                )
            )
        if contact and tuple(account.body.contact) != contact:
            acme.update_registration(account, messages.Registration(contact=contact))
        return account

    def _binding(self, acme: client.ClientV2) -> dict[str, object] | None:
        """Returns the external account binding from the settings, or None if there is none."""
        config = self._config
        if not config.eab_key_id:
            return None
        try:
            key = config.eab_key_file.read_text().strip()
            return messages.ExternalAccountBinding.from_data(
                self._key.public_key(), config.eab_key_id, key, acme.directory
            )
        except OSError, ValueError:
            raise AcmeFailure("acme.eab_key_file is unreadable", "put the CA's base64url HMAC key there") from None

    def _refusal(self, error: messages.Error, delay_ms: int) -> AcmeFailure:
        """Converts the CA's error into an AcmeFailure, and forgets an account that no longer exists."""
        if error.code == "accountDoesNotExist":
            self._account = None
        return AcmeFailure(
            f"the CA refused the request: {_describe(error)}",
            _REMEDIES.get(error.code or "", "check the acme settings and the CA's status"),
            order_lost=error.code not in ("rateLimited", "serverInternal", "badNonce", "orderNotReady"),
            retry_after_ms=delay_ms or (_RATE_LIMIT_MS if error.code == "rateLimited" else 0),
        )

    def _delay_ms(self, retry_after: str) -> int:
        """Converts a Retry-After header, which holds seconds or a date, into a delay; 0 if it is invalid."""
        try:
            if retry_after.isdigit():
                return int(retry_after) * 1000
            return max(0, int(email.utils.parsedate_to_datetime(retry_after).timestamp() * 1000) - self._clock.now_ms())
        except ValueError, OverflowError:
            return 0


def _post(acme: client.ClientV2, url: str, body: messages.NewOrder | None = None) -> requests.Response:
    return acme.net.post(url, body, new_nonce_url=acme.directory["newNonce"])


def _place_order(acme: client.ClientV2, host: str, replaces: str) -> requests.Response:
    """Posts a new order, and retries without `replaces` if the CA refuses that."""
    names = [messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=host)]
    try:
        return _post(acme, acme.directory["newOrder"], _NewOrder(identifiers=names, replaces=replaces or None))
    except (messages.Error, errors.ClientError, errors.ConflictError) as error:
        if not replaces or getattr(error, "code", "") == "rateLimited":
            raise
    return _place_order(acme, host, "")  # an abandoned order replaces it already, or it is another account's


def _renewal_url(acme: client.ClientV2) -> str:
    """Returns the base URL of the CA's `renewalInfo` resource, or "" if the CA has none."""
    try:
        return str(acme.directory["renewalInfo"]).rstrip("/")
    except KeyError:
        return ""


def _challenge(authorization: messages.Authorization, by_dns: bool) -> messages.ChallengeBody:
    """Returns the authorization's DNS-01 or HTTP-01 challenge, or raises `AcmeFailure`."""
    found: messages.ChallengeBody
    for found in authorization.challenges:
        if isinstance(found.chall, challenges.DNS01 if by_dns else challenges.HTTP01):
            return found
    name = "DNS-01" if by_dns else "HTTP-01"
    raise AcmeFailure(f"the CA offers no {name} challenge for the name", "use a secret", order_lost=True)


def _describe(error: messages.Error) -> str:
    return f"{error.detail or error.description} ({error.code or error.typ})"

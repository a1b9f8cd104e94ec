"""A user's certificate is renewed automatically during other commands."""

from __future__ import annotations

import dataclasses
import json
import os
from pathlib import Path

import pytest

from cloudless import contexts
from cloudless.contexts import Context, Contexts
from cloudless.errors import InvalidArgument, PermissionDenied
from cloudless.identity import csr, keys
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.spiffe import USER, SpiffeId
from cloudless.testing.control import NOW_MS, Control
from cloudless.testing.control.clock import FrozenClock
from cloudless.testing.ctl import Ctl

HOUR_MS = 3_600_000
LIFE_MS = 30 * HOUR_MS
ME = SpiffeId("test", USER, "admin")


class Issuer:
    """Backdates certificates, which the coordinator's new CA cannot do. Only the CLI reads them, because the proxy
    authenticates with its own."""

    def __init__(self, control: Control, directory: Path) -> None:
        control.settings["identity__user_certificate_ttl_ms"] = LIFE_MS
        self.clock = FrozenClock()
        self.clock.passed_ms = -10 * LIFE_MS
        self.authority = CertificateAuthority.create(directory, "test", self.clock)

    def context(self, control: Control, *, age_ms: int) -> Context:
        """A context whose certificate was issued `age_ms` ago, and whose validity times have not been read yet."""
        key = keys.new_private_key()
        self.clock.passed_ms = -age_ms
        chain = self.authority.sign_csr(csr.make_csr(key, ME), ME, LIFE_MS).chain_pem.decode()
        return Context(
            name="test",
            coordinators=(control.address,),
            trust_domain="test",
            user="admin",
            certificate=chain,
            key=keys.key_pem(key).decode(),
            bundle=control.first.admin.bundle_pem.decode(),
        )


@pytest.fixture
def issuer(control: Control, tmp_path: Path) -> Issuer:
    return Issuer(control, tmp_path / "ca")


def refuse_renewal(control: Control, *, times: int) -> None:
    control.proxy.fail("RenewUserCertificate", PermissionDenied("nobody is renewed here"), times=times)


def renewals(control: Control) -> int:
    return [method for method, _, _ in control.proxy.calls].count("RenewUserCertificate")


def test_an_aging_certificate_is_renewed_with_its_key(ctl: Ctl, control: Control, issuer: Issuer) -> None:
    old = issuer.context(control, age_ms=LIFE_MS * 3 // 4)
    other = dataclasses.replace(old, name="other")
    Contexts().merge(old).merge(other).save(ctl.config)
    outcome = ctl("get", "nodes")
    assert (outcome.code, outcome.out, outcome.err) == (0, "", "no nodes\n")
    saved = contexts.load(ctl.config)
    new = saved.get("test")
    info = csr.read_certificate(new.certificate.encode())
    assert new.certificate != old.certificate
    assert (new.not_before_ms, new.expires_at_ms) == (info.not_before_ms, info.expires_at_ms)
    assert new.expires_at_ms == NOW_MS + LIFE_MS
    assert dataclasses.replace(new, certificate=old.certificate, not_before_ms=0, expires_at_ms=0) == old
    assert (saved.current, saved.get("other")) == ("test", other)
    assert ctl.config.stat().st_mode & 0o777 == 0o600
    ctl("get", "nodes")
    assert renewals(control) == 1, "the certificate is renewed only once"


def test_fresh_certificate_is_parsed_once(
    ctl: Ctl, control: Control, issuer: Issuer, monkeypatch: pytest.MonkeyPatch
) -> None:
    Contexts().merge(issuer.context(control, age_ms=HOUR_MS)).save(ctl.config)
    ctl("get", "nodes")
    known = contexts.load(ctl.config).get()
    assert known.expires_at_ms == NOW_MS - HOUR_MS + LIFE_MS
    before = ctl.config.stat()
    monkeypatch.setattr(csr, "read_certificate", lambda pem: pytest.fail("its times are known"))
    ctl("get", "nodes")
    assert ctl.config.stat().st_mtime_ns == before.st_mtime_ns
    assert renewals(control) == 0


def test_failed_renewal_does_not_fail_the_command(ctl: Ctl, control: Control, issuer: Issuer) -> None:
    Contexts().merge(issuer.context(control, age_ms=LIFE_MS * 3 // 4)).save(ctl.config)
    refuse_renewal(control, times=2)
    outcome = ctl("get", "nodes")
    assert (outcome.code, outcome.err) == (0, "no nodes\n")
    assert "# the certificate was not renewed: nobody is renewed here" in ctl("get", "nodes", "-v").err
    damaged = "-----BEGIN CERTIFICATE-----\nnone\n"
    control.proxy.alter("RenewUserCertificate", lambda answer: setattr(answer, "certificate_chain_pem", damaged))
    assert ctl("get", "nodes").err == "no nodes\n"
    assert contexts.load(ctl.config).get().certificate == issuer_text(ctl), "an unparsable certificate is not saved"


def issuer_text(ctl: Ctl) -> str:
    """The certificate in the contexts file, which must be valid."""
    text = contexts.load(ctl.config).get().certificate
    csr.read_certificate(text.encode())
    return text


def test_no_renewal_after_a_failed_or_offline_command(ctl: Ctl, control: Control, issuer: Issuer) -> None:
    Contexts().merge(issuer.context(control, age_ms=LIFE_MS * 3 // 4)).save(ctl.config)
    assert ctl("get", "node", "nope").code == 3
    assert ctl("config", "current-context").code == 0
    assert renewals(control) == 0


def test_expired_certificate_is_not_renewed(ctl: Ctl, control: Control, issuer: Issuer) -> None:
    Contexts().merge(issuer.context(control, age_ms=LIFE_MS + HOUR_MS)).save(ctl.config)
    assert ctl("get", "nodes").code == 0
    assert renewals(control) == 0


def test_renewal_keeps_a_concurrently_replaced_certificate(ctl: Ctl, control: Control, issuer: Issuer) -> None:
    Contexts().merge(issuer.context(control, age_ms=LIFE_MS * 3 // 4)).save(ctl.config)
    newer = issuer.context(control, age_ms=0)
    control.proxy.alter("RenewUserCertificate", lambda _: Contexts().merge(newer).save(ctl.config))
    assert ctl("get", "nodes").code == 0
    assert contexts.load(ctl.config).get() == newer


def doctor(ctl: Ctl) -> dict[str, str]:
    """The doctor's finding about the certificate."""
    found = json.loads(ctl("doctor", "-o", "json").out)
    return next(finding for finding in found if finding["check"] == "certificate")


def test_doctor_renews_and_reports_a_failed_renewal(ctl: Ctl, control: Control, issuer: Issuer) -> None:
    """Nothing else reports the failure, and a renewal that keeps failing eventually locks the user out."""
    Contexts().merge(issuer.context(control, age_ms=LIFE_MS * 3 // 4)).save(ctl.config)
    refuse_renewal(control, times=2)
    late = doctor(ctl)
    assert late["level"] == "warning"
    assert late["text"].startswith(
        "the certificate of admin expires in 7h30m and was not renewed: nobody is renewed here"
    )
    assert "cloudlessctl user restore-access" in late["remedy"]
    before = renewals(control)
    assert doctor(ctl) == {
        "level": "ok", "check": "certificate", "remedy": "",
        "text": "the certificate of admin is valid for another 1d6h",
    }  # fmt: skip
    assert renewals(control) == before + 1, "the certificate is renewed only once"


def test_doctor_reports_an_unwritable_contexts_file(
    ctl: Ctl, control: Control, issuer: Issuer, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = issuer.context(control, age_ms=LIFE_MS * 3 // 4)
    Contexts().merge(dataclasses.replace(old, not_before_ms=1, expires_at_ms=NOW_MS + HOUR_MS)).save(ctl.config)
    owner = os.geteuid()
    monkeypatch.setattr(os, "geteuid", lambda: owner + 1)
    late = doctor(ctl)
    assert late["level"] == "warning"
    assert late["text"].endswith(
        f"was not renewed: {ctl.config} belongs to another user or is in a read-only directory"
    )


def test_doctor_explains_how_to_regain_access(ctl: Ctl, control: Control, issuer: Issuer) -> None:
    ended = dataclasses.replace(issuer.context(control, age_ms=2 * LIFE_MS), not_before_ms=1, expires_at_ms=2)
    Contexts().merge(ended).save(ctl.config)
    found = doctor(ctl)
    assert (found["level"], found["text"]) == ("problem", "the certificate of admin has expired")
    assert "cloudlessctl user restore-access" in found["remedy"]


def test_contexts_file_stores_the_validity_period(tmp_path: Path) -> None:
    pem = "-----BEGIN CERTIFICATE-----\n"
    known = Context("home", ("c:1",), "test", "default", "admin", pem, pem, pem, not_before_ms=3, expires_at_ms=9)
    path = tmp_path / "config.yaml"
    Contexts().merge(known).save(path)
    assert contexts.load(path).get() == known
    assert known.renew_at_ms() == 7
    assert known.credentials().expires_at_ms == 9
    assert dataclasses.replace(known, not_before_ms=0, expires_at_ms=0).renew_at_ms() == 0
    for wrong in ("soon", "-1", "1.5", "true", "99999999999999999"):
        with pytest.raises(InvalidArgument, match="expires-at"):
            contexts.decode(f"contexts: [{{name: a, expires-at: {wrong}}}]".encode(), source="file")

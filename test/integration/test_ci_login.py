"""CI jobs log in with `cloudlessctl login --ci`, against mocks of GitHub Actions and GitLab."""

from types import SimpleNamespace

import pytest

from cloudless.config.oidc import parse_ci_rule
from cloudless.coordinator.access.login.ci_jobs import job_of
from cloudless.errors import PermissionDenied
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.fakes.oidc_issuer import running_issuer
from cloudless.testing.waiting import eventually

GITHUB = {"sub": "repo:example/shop:ref:refs/heads/main", "repository": "example/shop", "ref": "refs/heads/main"}
GITLAB = {"aud": ["127.0.0.1", "vault"], "project_path": "example/blog", "ref_protected": "true", "job_id": "77"}


@pytest.fixture
async def ci(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    async with running_issuer() as github, running_issuer() as gitlab:
        rules = {
            "shop": f"issuer={github.url} repository=example/shop ref=refs/heads/main ref=refs/tags/* role=admin@shop",
            "blog": f"issuer={gitlab.url} project_path=example/* ref_protected=true role=operator@blog",
        }
        async with running_coordinator(tmp_path, oidc__ci_rules=rules, oidc__ci_audience="127.0.0.1") as c:
            (tmp_path / "ca.pem").write_bytes(c.admin.bundle_pem)

            def ctl(*arguments, **variables):
                return in_thread(tmp_path / "job.yaml", *arguments, variables=variables)

            def login(**variables):
                return ctl("login", c.api_address, "--ca-file", str(tmp_path / "ca.pem"), "--ci", **variables)

            yield SimpleNamespace(github=github, gitlab=gitlab, ctl=ctl, login=login, admin=c.admin_context)


async def test_a_github_job_gets_the_roles_of_its_rule_and_no_lasting_credential(ci):
    ci.github.id_claims = GITHUB
    assert "id-token: write" in (await ci.login(GITHUB_ACTIONS="true")).err
    service = {"ACTIONS_ID_TOKEN_REQUEST_URL": f"{ci.github.url}/job?api-version=2.0"}
    assert "401" in (await ci.login(**service, ACTIONS_ID_TOKEN_REQUEST_TOKEN="wrong")).err
    assert "Logged in as ci/shop" in (await ci.login(**service, ACTIONS_ID_TOKEN_REQUEST_TOKEN="access")).out
    assert (await ci.ctl("get", "workloads")).code == 0
    assert "ci/shop" in (await ci.ctl("get", "workloads", "-n", "blog")).err
    assert "certificate" in (await ci.ctl("auth", "token", "create", "--role", "viewer")).err
    assert (await ci.ctl("logout")).code == 0
    assert "ci/shop" not in (await in_thread(ci.admin, "auth", "token", "list")).out


async def test_a_gitlab_job_is_audited_without_its_token(ci):
    token = ci.gitlab.token(**GITLAB)
    assert "Logged in as ci/blog" in (await ci.login(CLOUDLESS_ID_TOKEN=token)).out
    result = await eventually(
        lambda: in_thread(ci.admin, "audit", "list", "-o", "json"),
        lambda result: "job_id '77'" in result.out,
        poll_s=0.1,
    )
    audit = result.out
    assert token[:30] not in audit


async def test_other_jobs_and_bad_tokens_are_refused(ci):
    for issuer, changes, cause in (
        (ci.gitlab, {"ref_protected": "false"}, "no rule matches"),
        (ci.gitlab, {"project_path": "example2/blog"}, "project_path='example2/blog'"),
        (ci.gitlab, {"aud": "vault"}, "audience"),
        (ci.gitlab, {"exp": 1000}, "expired"),
        (ci.gitlab, {"iss": f"{ci.gitlab.url}/other"}, "not trusted"),
        (ci.github, {}, "no rule matches"),
        (ci.github, {"iss": ci.gitlab.url}, "no key"),
    ):
        assert cause in (await ci.login(CLOUDLESS_ID_TOKEN=issuer.token(**GITLAB | changes))).err
    for text in ("job-token", "a.b.c", "\udcff", ci.gitlab.token(**GITLAB, padding="x" * 20_000)):
        assert "not a JWT" in (await ci.login(CLOUDLESS_ID_TOKEN=text)).err
    assert "ci/" not in (await in_thread(ci.admin, "auth", "token", "list")).out


@pytest.mark.parametrize(
    "claims", ["", "ref=main", "repository=*/shop", "repository_owner=ex*", "sub=repo:a/b sub=repo:*"]
)
def test_a_rule_must_name_an_owner(claims):
    with pytest.raises(ValueError, match="other owners"):
        parse_ci_rule(f"issuer=github role=viewer {claims}")


def test_only_the_asterisk_is_special_and_it_needs_the_claim():
    rules = {"bot": parse_ci_rule("issuer=gitlab role=viewer project_id=7 actor=a[bot] environment=*")}
    claims = {"iss": "https://gitlab.com", "sub": "s", "project_id": 7, "actor": "a[bot]", "environment": "live"}
    assert job_of(claims, rules).actor == "ci/bot"
    for changes in ({"actor": "ab"}, {"environment": None}):
        with pytest.raises(PermissionDenied):
            job_of(claims | changes, rules)

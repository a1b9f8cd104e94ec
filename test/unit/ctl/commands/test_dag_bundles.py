"""Which files `-f` takes as DAG files, and what goes into their image."""

import json
import subprocess
from dataclasses import replace
from unittest.mock import Mock

import pytest
import yaml

from cloudless.ctl.resources.dags import earlier, interpreter, stated_settings, summary
from cloudless.ctl.resources.dags.files import Terms, divide
from cloudless.ctl.resources.dags.requirements import installed
from cloudless.errors import FailedPrecondition
from cloudless.manifest.local_work import DagImage
from cloudless.resources.workflow.airflow import execution

DAG = "from airflow import DAG\n"


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_a_dags_directory_brings_its_neighbours_but_no_hidden_file(tmp_path):
    kept = {"dags/a.py": DAG, "dags/old/b.py": DAG, "dags/team/c.py": DAG, "dags/t.yaml": "a: 1", "include/q.sql": ""}
    kept["dags/volume.yaml"] = "apiVersion: cloudless.dev/v1"
    write(tmp_path, kept | {"dags/.airflowignore": "old/ # retired", "dags/.env": ""})
    (tmp_path / "dags/team/loop").symlink_to(tmp_path / "dags")
    (bundle,), others = divide([str(tmp_path / "dags")], recursive=False)
    assert list(map(bundle.name_of, bundle.dag_files)) == ["dags/a.py", "dags/team/c.py"]
    assert (set(bundle.code()), others) == (set(kept), [str(tmp_path / "dags/volume.yaml")])


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "latin-1"])
def test_ignore_rules_are_read_as_editors_save_them(tmp_path, encoding):
    write(tmp_path, {"dags/a.py": DAG, "dags/old.py": DAG})
    (tmp_path / "dags/.airflowignore").write_bytes("old.py\r\n# Größe\r\n".encode(encoding))
    (bundle,), _ = divide([str(tmp_path / "dags")], recursive=False)
    assert list(map(bundle.name_of, bundle.dag_files)) == ["dags/a.py"]


def test_an_import_after_a_byte_order_mark_brings_its_package(tmp_path):
    (tmp_path / "a.py").write_bytes(f"import pandas\n{DAG}".encode("utf-8-sig"))
    (bundle,), _ = divide([str(tmp_path / "a.py")], recursive=False)
    assert "pandas" in bundle.requirements()


def test_a_file_in_utf_16_is_not_left_out(tmp_path):
    (tmp_path / "a.py").write_bytes(DAG.encode("utf-16"))
    assert divide([str(tmp_path)], recursive=False)[0][0].dag_files == [tmp_path / "a.py"]


def test_a_single_file_brings_only_what_it_uses(tmp_path):
    used = {"a.py": DAG + "def f():\n  import shop\nq = 'sql/q.sql'", "shop.py": "from lib import x"}
    used |= {"lib/x.py": "", "sql/q.sql": ""}
    write(tmp_path, used | {"taxes.pdf": "", "other.py": DAG})
    (bundle,), _ = divide([str(tmp_path / "a.py")], recursive=False)
    assert set(bundle.code()) == {f"dags/{name}" for name in used}


@pytest.mark.parametrize("recursive", [False, True])
def test_python_beside_manifests_is_not_run(tmp_path, recursive):
    write(tmp_path, {"compose.yaml": "", "a.py": DAG, "dags/b.py": DAG})
    assert divide([str(tmp_path)], recursive=recursive) == ([], [str(tmp_path)])


def test_requirements_get_the_supported_airflow(tmp_path):
    listed = "Apache-Airflow[http]==2.7.1 # old\n-r more.txt\n"
    imports = "import airflow.providers.ftp.hooks\nfrom pandas import Series\nimport unknown"
    more = "apache-airflow-providers-ftp\n-r requirements.txt"
    write(tmp_path, {"dags/a.py": DAG + imports, "requirements.txt": listed, "more.txt": more})
    (bundle,), _ = divide([str(tmp_path / "dags/a.py")], recursive=False)
    assert bundle.requirements() == [
        "apache-airflow[http]==3.3.2",
        "apache-airflow-providers-ftp",
        "pyarrow<18",
        "pandas==2.0.3",
        "numpy==1.24.4",
    ]


COMPOSE = """
x-airflow-common: &common
  image: ${AIRFLOW_IMAGE_NAME:-apache/airflow:2.9.1}
  environment:
    AIRFLOW__CORE__EXECUTOR: CeleryExecutor
    AIRFLOW__CORE__DEFAULT_TIMEZONE: Europe/Berlin
    AIRFLOW_VAR_REGION: north
    AIRFLOW_CONN_SHOP: postgres://ann:heron-1234@db/shop
    BUCKET: ${BUCKET}
    PYTHONPATH: /opt/airflow/lib
    _PIP_ADDITIONAL_REQUIREMENTS: ${_PIP_ADDITIONAL_REQUIREMENTS:- humanize apache-airflow-providers-http==4.0.0}
  volumes:
    - ${AIRFLOW_PROJ_DIR:-.}/dags:/opt/airflow/dags
    - ./logs:/opt/airflow/logs
    - ./shared:/opt/airflow/lib
    - ./out:/opt/airflow/out
    - ./seeds:/srv/seeds:ro
    - ~/.aws:/home/airflow/.aws
services:
  db: {image: postgres, volumes: ["./data:/var/lib/postgresql/data"]}
  airflow-init: {<<: *common, volumes: [".:/sources"]}
  airflow-scheduler: {<<: *common, command: scheduler}
"""


def project(root, files, argument="."):
    write(root, files)
    (bundle,), others = divide([str(root / argument)], recursive=False)
    assert others == []
    return bundle


@pytest.mark.parametrize("argument", [".", "dags", "dags/a.py"])
def test_a_compose_file_says_what_belongs_to_the_project(tmp_path, argument):
    files = dict.fromkeys(("shared/x.py", "seeds/a.csv", "sql/q.sql", "logs/a.log", "data/base/1", "shop/app.js"), "")
    files |= {"dags/a.py": DAG, "docker-compose.yaml": COMPOSE, ".env": "BUCKET=heron-5678"}
    bundle = project(tmp_path, files, argument)
    assert set(bundle.code()) == {"dags/a.py", "lib/x.py", "mounts/srv/seeds/a.csv", "sql/q.sql", "shop/app.js"}
    assert "out" in bundle.contents.directories
    assert bundle.contents.links["/srv/seeds"] == "mounts/srv/seeds"
    assert bundle.requirements() == ["apache-airflow==3.3.2", "humanize", "apache-airflow-providers-http"]
    assert stated_settings.for_image(bundle.setup) == {
        "AIRFLOW_HOME": "/opt/airflow",
        "AIRFLOW_VAR_REGION": "north",
        "AIRFLOW__CORE__DEFAULT_TIMEZONE": "Europe/Berlin",
        "PYTHONPATH": "/opt/airflow/lib",
    }
    said = "\n".join(summary.notes(bundle, {}))
    for part in ("SHOP, BUCKET", "import-settings", "CORE__EXECUTOR", "shop/", "/home/airflow/.aws", "Airflow 2.9.1"):
        assert part in said
    assert "heron" not in said
    assert "import-settings" not in "".join(
        summary.notes(bundle, {"airflow": ["BUCKET"], "airflow-connections": ["SHOP"]})
    )


def test_astronomers_project_is_taken_whole_without_its_credentials(tmp_path):
    settings = "airflow:\n  connections:\n  - {conn_id: shop, conn_type: http, conn_port: 80}\n  - {conn_id: }"
    kept = {"dags/a.py": DAG, "include/x.py": "", "any/b.txt": "", "packages.txt": "gcc", "include/ca.pem": "CERT"}
    kept["Dockerfile"] = "FROM quay.io/astronomer/astro-runtime:12.1.0\nENV STAGE=live\nRUN curl x | sh"
    private = dict.fromkeys((".env", "prod.env", "airflow.db", "venv/pyvenv.cfg", "venv/x.py", "include/id_rsa"), "")
    private |= {"include/gcp.json": '{"k": "-----BEGIN PRIVATE KEY-----"}', "airflow_settings.yaml": settings}
    bundle = project(tmp_path, kept | private | {".dockerignore": "dags/\n**/*.md\n", "any/c.md": ""})
    assert set(bundle.code()) == set(kept)
    assert stated_settings.for_image(bundle.setup) == {"AIRFLOW_HOME": "/usr/local/airflow", "STAGE": "live"}
    (connection,) = stated_settings.for_secrets(bundle.setup)["airflow-connections"].values()
    assert json.loads(connection.value) == {"conn_type": "http", "port": "80"}
    said = "\n".join(summary.notes(bundle, {}))
    assert all(part in said for part in ("not installed: gcc", "are not run", "include/gcp.json"))


def test_a_dockerfile_brings_its_copies_and_packages(tmp_path):
    text = 'ARG V=2.8.0\nFROM apache/airflow:${V}\nCOPY ["etl", "${AIRFLOW_HOME}/jobs"]\nCOPY reqs.txt /\n'
    text += "RUN pip install -U pip && \\\n  pip install -r /reqs.txt 'rich<11' tqdm==4.1"
    bundle = project(tmp_path, {"dags/a.py": DAG, "Dockerfile": text, "etl/x.py": "", "reqs.txt": "psycopg2==2.9"})
    assert set(bundle.code()) == {"dags/a.py", "jobs/x.py"}
    assert bundle.requirements()[1:] == ["psycopg2-binary", "rich", "tqdm==4.1"]


REPOSITORY = dict.fromkeys((".git/HEAD", "airflow/seeds/a.csv", "common/x.py", "dbt/models/a.sql"), "")


@pytest.mark.parametrize("argument", [".", "airflow", "airflow/dags/a.py"])
def test_a_project_in_a_subdirectory_is_its_whole_repository(tmp_path, argument):
    bundle = project(tmp_path, REPOSITORY | {"airflow/dags/a.py": DAG}, argument)
    assert set(bundle.code()) == {"dags/a.py", "seeds/a.csv", "common/x.py", "dbt/models/a.sql"}
    assert bundle.contents.links["/opt/dbt"] == "dbt"


@pytest.mark.parametrize("beside", [{"billing/dags/b.py": DAG, ".git/HEAD": ""}, {"taxes/2025.csv": ""}])
def test_a_project_beside_others_or_without_a_repository_is_only_its_directory(tmp_path, beside):
    bundle = project(tmp_path, beside | {"airflow/dags/a.py": DAG, "airflow/seeds/a.csv": ""}, "airflow")
    assert set(bundle.code()) == {"dags/a.py", "seeds/a.csv"}


@pytest.mark.parametrize("target", [".env", ".aws/config", "private/pay.csv", "id_rsa"])
def test_a_link_does_not_bring_a_file_that_is_left_out(tmp_path, target):
    write(tmp_path / "p", {target: "", "include/a.sql": "", ".gitignore": "private/"})
    (tmp_path / "shared.py").write_text("")
    (tmp_path / "p/include/settings.txt").symlink_to(f"../{target}")
    (tmp_path / "p/include/shared.py").symlink_to(tmp_path / "shared.py")
    bundle = project(tmp_path / "p", {"dags/a.py": DAG})
    assert set(bundle.code()) == {"dags/a.py", "include/a.sql", "include/shared.py"}
    assert "outside the project: include/shared.py" in "".join(summary.notes(bundle, {}))


def test_keys_in_airflows_own_directories_stay_out_and_other_passwords_are_named(tmp_path):
    files = {"include/aws.cfg": "aws_secret_access_key = " + "x" * 40, "include/k8s.yaml": "kind: Secret"}
    bundle = project(tmp_path, files | {"dags/a.py": DAG, "dags/db.yaml": "password: heron-1234"})
    assert set(bundle.code()) == {"dags/a.py", "dags/db.yaml"}
    assert "seem to have credentials: dags/db.yaml;" in "".join(summary.notes(bundle, {}))


def test_without_git_a_large_file_beside_the_dags_is_left_out_by_name(tmp_path):
    with (tmp_path / "video.mp4").open("wb") as file:
        file.truncate(2**30)
    bundle = project(tmp_path, {"dags/a.py": DAG, "seed.csv": ""})
    assert set(bundle.code()) == {"dags/a.py", "seed.csv"}
    assert "video.mp4 (large, and not in git)" in "".join(summary.notes(bundle, {}))


def test_beside_airflows_directories_only_what_git_tracks_is_taken(tmp_path):
    write(tmp_path, {"dags/a.py": DAG, "data/seed.csv": ""})
    git(tmp_path, "init", "add .")
    bundle = project(tmp_path, {"dags/new.py": DAG, "data/export.csv": "", "customers.csv": ""})
    assert set(bundle.code()) == {"dags/a.py", "dags/new.py", "data/seed.csv"}
    assert "customers.csv, data/export.csv (not added to git)" in "".join(summary.notes(bundle, {}))


def git(root, *commands):
    for command in commands:
        options = ["-c", "user.name=t", "-c", "user.email=t@example.org", "-c", "protocol.file.allow=always"]
        subprocess.run(["git", *options, "-C", root, *command.split()], check=True, capture_output=True)


def test_new_files_and_submodules_come_along_but_no_other_repository_or_excluded_file(tmp_path):
    write(tmp_path, {"lib/x.py": "", "p/clone/y.py": "", "p/mine.txt": "", "p/new.sql": "", "p/target/run/a.sql": ""})
    git(tmp_path / "lib", "init", "add .", "commit -m first")
    git(tmp_path / "p/clone", "init")
    git(tmp_path / "p", "init", f"submodule add {tmp_path}/lib")
    bundle = project(tmp_path / "p", {"dags/a.py": DAG, ".git/info/exclude": "mine.txt", ".gitignore": "target/"})
    assert set(bundle.code()) == {"dags/a.py", "lib/x.py", "new.sql"}
    assert "target/ (.gitignore); clone/ (another repository)" in "".join(summary.notes(bundle, {}))


@pytest.mark.parametrize(
    ("text", "is_secret"),
    [
        ("db:\n  password: heron-12", True),
        ('{"host": "db", "aws_secret_access_key": "heron"}', True),
        ("[db]\r\nurl = postgres://ann:heron@db/shop", True),
        ("password: '{{ env_var(\"A\") }}'\ntoken: ${T}\nsecret:\n  name: a\nmax_tokens: 5\nbypass: 1", False),
        ("password: postgres\nurl: postgres://airflow:airflow@db", False),
    ],
)
def test_settings_with_a_password_stay_out_and_are_named(tmp_path, text, is_secret):
    bundle = project(tmp_path, {"dags/a.py": DAG, "deploy/db.yaml": text})
    assert ("deploy/db.yaml" not in bundle.code()) == is_secret
    assert ("deploy/db.yaml (may hold credentials)" in "".join(summary.notes(bundle, {}))) == is_secret


def test_a_dbt_project_gets_its_adapter_and_its_password_becomes_a_secret(tmp_path):
    profiles = "shop:\n  outputs:\n    dev: {type: postgres, password: heron-12, port: 5432}"
    bundle = project(tmp_path, {"dags/a.py": DAG + "'dbt build'", "profiles.yml": profiles, "models/a.sql": ""})
    variable = "DBT_ENV_SECRET_SHOP_OUTPUTS_DEV_PASSWORD"
    assert bundle.requirements()[1:] == ["dbt-postgres"]
    assert bundle.confidential()["airflow"][variable].value == "heron-12"
    stored = yaml.safe_load(bundle.profiles.texts["profiles.yml"])["shop"]["outputs"]["dev"]
    assert stored == {"type": "postgres", "password": f"{{{{ env_var('{variable}') }}}}", "port": 5432}
    assert f"tasks do not get {variable} of profiles.yml" in "".join(summary.notes(bundle, {}))


def test_a_virtual_environment_of_the_dockerfile_leads_to_the_images_packages(tmp_path):
    text = "FROM quay.io/astronomer/astro-runtime:11.3.0\n"
    text += "RUN python -m venv dbt_venv && source dbt_venv/bin/activate && pip install dbt-duckdb && deactivate"
    bundle = project(tmp_path, {"dags/a.py": DAG, "Dockerfile": text})
    assert (bundle.packages.version, bundle.requirements()[1:], bundle.setup.warnings) == ("2.9", ["dbt-duckdb"], [])
    assert "exec dbt" in bundle.contents.texts["dbt_venv/bin/dbt"]


def test_asking_for_all_files_takes_none_away(tmp_path):
    files = dict.fromkeys(("config/db.yaml", "deploy/db.yaml", "config/profiles.yml"), "password: heron-12")
    bundle = replace(project(tmp_path, files | {"dags/a.py": DAG}), earlier=Terms(kept=("dags", "config")))
    assert set(bundle.code()) == {"dags/a.py", "config/db.yaml", "config/profiles.yml"}
    assert bundle.profiles.texts == {}


def test_a_project_that_was_applied_before_keeps_its_files(tmp_path):
    files = dict.fromkeys(("seeds/a.csv", "sql/new.sql", "hr/pay.csv", "web/a.js", "web/b.js"), "")
    files |= {"dags/a.py": DAG, "requirements.txt": "apache-airflow", ".dockerignore": "!web/a.js"}
    bundle = replace(project(tmp_path, files), earlier=Terms(kept=("dags", "seeds"), is_limited=True))
    assert set(bundle.code()) == {"dags/a.py", "seeds/a.csv", "sql/new.sql", "web/a.js"}
    assert "not get hr/, requirements.txt. Apply it once with CLOUDLESS_AIRFLOW_ALL_FILES=1" in "".join(
        summary.notes(bundle, {})
    )


def test_nothing_of_a_home_directory_comes_along(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    files = {"dags/a.py": DAG + "open('data/taxes.csv')", "data/taxes.csv": "", "docker-compose.yaml": COMPOSE}
    write(tmp_path, files)
    (tmp_path / "dags/up").symlink_to(tmp_path)
    assert set(project(tmp_path, {}, "dags").code()) == {"dags/a.py"}
    assert set(
        project(tmp_path / "p", {"dags/a.py": DAG, "compose.yaml": COMPOSE.replace("./shared", "..")}).code()
    ) == {"dags/a.py"}


def test_what_git_ignores_stays_out_unless_it_is_committed_or_asked_for(tmp_path):
    files = dict.fromkeys(("data/raw/a.csv", "data/seed.csv", "dags/local.py", "dags/tls.key"), "")
    files |= {
        "dags/a.py": DAG + "'/opt/airflow/data'",
        ".gitignore": "data/\nlocal.py\n[",
        ".dockerignore": "!dags/tls.key",
    }
    write(tmp_path, files)
    for command in ("init -q", "add -f data/seed.csv"):
        subprocess.run(["git", "-C", tmp_path, *command.split()], check=True)
    bundle = project(tmp_path, {})
    assert set(bundle.code()) == {"dags/a.py", "dags/tls.key", "data/seed.csv"}
    assert "data/raw" in bundle.contents.directories


@pytest.mark.parametrize(
    ("version", "rules"), [("2.9.0", "_v\\d\n^old\n("), ("3.1.0", "*_v[0-9].py\n!a_v2.py\n/old/\n!old/b.py")]
)
def test_airflowignore_has_the_syntax_of_the_projects_version_and_only_hides_dags(tmp_path, version, rules):
    files = dict.fromkeys(("dags/a_v1.py", "dags/old/b.py", "dags/team/old/c.py"), DAG)
    bundle = project(tmp_path, files | {"dags/.airflowignore": rules, "requirements.txt": f"apache-airflow=={version}"})
    assert list(map(bundle.name_of, bundle.dag_files)) == ["dags/team/old/c.py"]
    assert set(bundle.code()) == {*files, "requirements.txt"}


def test_a_directory_with_manifests_is_no_project(tmp_path):
    write(tmp_path, {"web.yaml": "apiVersion: v1", "dags/a.py": DAG, "docker-compose.yaml": COMPOSE})
    assert divide([str(tmp_path)], recursive=False) == ([], [str(tmp_path)])


def test_a_compose_file_whose_airflow_runs_on_the_fabric_is_still_applied(ctl, tmp_path):
    compose = "services: {scheduler: {image: 'apache/airflow:2.9.1', command: scheduler}}"
    write(tmp_path, {"p/dags/a.py": DAG, "p/compose.yaml": compose})
    assert ctl("apply", "-f", str(tmp_path / "p/compose.yaml")).code == 0
    assert "workload/scheduler unchanged" in ctl("apply", "-f", str(tmp_path / "p")).out


def test_import_settings_adds_to_the_secrets_and_replaces_only_if_asked(ctl, tmp_path):
    write(tmp_path, {"dags/a.py": DAG, "docker-compose.yaml": COMPOSE, ".env": "BUCKET=heron-5678"})
    first = ctl("workflow", "import-settings", str(tmp_path))
    assert first.out.splitlines() == ["secret/airflow-connections: SHOP stored", "secret/airflow: BUCKET stored"]
    write(tmp_path, {".env": "BUCKET=heron-9\nMORE=1"})
    assert "BUCKET exists" in ctl("workflow", "import-settings", str(tmp_path)).out
    assert "BUCKET stored" in ctl("workflow", "import-settings", str(tmp_path), "--overwrite").out
    described = ctl("secret", "describe", "airflow").out
    assert ("BUCKET" in described, "MORE" in described, "heron" in described) == (True, True, False)


def test_the_job_that_imports_has_the_environment_of_a_task():
    assert interpreter.ENV_FROM == execution._ENVIRONMENT


def test_nothing_beside_a_bare_directory_is_passed_over_in_silence(tmp_path):
    files = {"dags/a.py": DAG, "dags/.env": "HOST=db", "packages.txt": "gcc", "compose.yaml": "a:\n\tb"}
    said = "\n".join(summary.notes(project(tmp_path, files, "dags"), {}))
    assert all(part in said for part in ("HOST of .env", "not installed: gcc", "compose.yaml is not valid YAML"))


def test_an_ignored_dag_file_is_applied_with_a_warning_unless_airflow_ignores_it_too(tmp_path):
    files = dict.fromkeys(("dags/made.py", "dags/mine.py"), DAG)
    bundle = project(tmp_path, files | {".gitignore": "m*.py", "dags/.airflowignore": "mine.py"})
    assert set(bundle.code()) == {"dags/made.py"}
    assert "ignores them: dags/made.py" in "\n".join(summary.notes(bundle, {}))


@pytest.mark.parametrize(
    ("image", "stated", "cron", "delta"),
    [
        ("apache/airflow:2.9.1", "", "True", "True"),
        ("apache/airflow:2.9.1", "ENV AIRFLOW__SCHEDULER__CREATE_CRON_DATA_INTERVALS=False", "False", "True"),
        ("apache/airflow:3.1.0", "", None, None),
        ("shop/airflow:1.0", "", None, None),
    ],
)
def test_a_project_of_airflow_2_keeps_its_data_intervals(tmp_path, image, stated, cron, delta):
    found = project(tmp_path, {"dags/a.py": DAG, "Dockerfile": f"FROM {image}\n{stated}"}).environment()
    assert [found.get(f"AIRFLOW__SCHEDULER__CREATE_{x}_DATA_INTERVALS") for x in ("CRON", "DELTA")] == [cron, delta]


@pytest.mark.parametrize("argument", [".", "airflow", "airflow/dags"])
def test_requirements_that_an_entrypoint_installs_count(tmp_path, argument):
    service = {"image": "own-airflow", "entrypoint": 'bash -c "pip install -r /wanted.txt && airflow scheduler"'}
    service["volumes"] = ["./airflow:/opt/airflow", "./wanted.txt:/wanted.txt"]
    files = {"airflow/dags/a.py": DAG, "wanted.txt": "faker", "compose.yml": json.dumps({"services": {"own": service}})}
    files["airflow/airflow.cfg"] = "[core]\nload_examples = False"
    assert "faker" in project(tmp_path, files, argument).requirements()


def test_an_old_pandas_gets_a_numpy_and_a_pyarrow_of_its_time(tmp_path):
    bundle = project(tmp_path, {"dags/a.py": DAG + "import pandas", "requirements.txt": "pandas==1.5.3"})
    assert bundle.requirements()[1:] == ["pyarrow<18", "numpy<2", "pandas==1.5.3"]
    assert bundle.packages.python == "3.11"


@pytest.mark.parametrize(
    ("image", "stated", "wanted", "python", "difference"),
    [
        ("2.9.3", "", "pandas==2.1.4 numpy==1.26.4", "3.12", ""),
        ("2.9.3-python3.9", "pandas", "pandas==2.1.4 numpy==1.26.4", "3.11", "Python 3.11 instead of 3.9"),
        ("2.9.3", "pandas >= 2.0.0\nnumpy>=1.24,<2", "pandas==2.1.4 numpy==1.26.4", "3.12", ""),
        ("latest", "apache-airflow>=2.7.0,<3.0", "pandas==2.1.4 numpy==1.26.4", "3.12", ""),
        ("2.9.3", "pandas>=3", "pandas>=3", "3.12", ""),
        ("2.9.3", "numpy==2.2.0", "pandas<3 numpy==2.2.0", "3.12", ""),
        ("2.1.0", "", "pandas==1.5.3 numpy==1.24.4", "3.11", "pandas 1.5.3 instead of 1.3.3"),
        ("2.5.1", "pandas==1.3.4", "numpy<2 pandas==1.5.3", "3.11", "pandas 1.5.3 instead of 1.3.4"),
        ("3.2.0", "", "pandas==2.3.3 numpy==2.4.6", "3.13", ""),
    ],
)
def test_packages_and_python_follow_the_release(tmp_path, image, stated, wanted, python, difference):
    files = {
        "dags/a.py": DAG + "import pandas",
        "requirements.txt": stated,
        "Dockerfile": f"FROM apache/airflow:{image}",
    }
    bundle = project(tmp_path, files)
    assert [each for each in bundle.requirements()[1:] if "pyarrow" not in each] == wanted.split()
    assert bundle.packages.python == python
    warnings = "".join(each for each in summary.notes(bundle, {}) if each.startswith("warning"))
    assert difference in warnings
    assert bool(difference) == bool(warnings)


def test_a_failed_installation_drops_only_the_pins_that_it_names():
    def install(image):
        if "lxml==4.1" in image.requirements:
            raise FailedPrecondition("lxml==4.1 has no wheel", reason="BuildFailed")
        return image.requirements

    app, image = Mock(), DagImage("", {}, ("apache-airflow==3.3.2", "lxml==4.1", "pandas==2.1.4"), "", may_unpin=True)
    assert installed(app, image, install) == ("apache-airflow==3.3.2", "lxml", "pandas==2.1.4")
    assert "other versions than lxml==4.1," in app.note.call_args[0][0]


@pytest.mark.parametrize(
    ("code", "terms", "version"),
    [
        ("DAG('a', schedule_interval=None)", None, "2"),
        ("from airflow.operators.python import PythonOperator", None, "2"),
        ("from airflow.operators.python import PythonOperator", Terms(is_limited=True), ""),
        ("from airflow.sdk import task\nfrom airflow.operators.bash import BashOperator", None, ""),
        ("from airflow.sdk import task", Terms(assumed="2"), "2"),
    ],
)
def test_a_new_project_without_a_version_is_taken_for_that_of_its_code(tmp_path, code, terms, version):
    bundle = replace(project(tmp_path, {"dags/a.py": DAG + code}), earlier=terms)
    assert bundle.packages.version == version
    assert ("names no version" in "".join(summary.notes(bundle, {}))) == bool(version)


@pytest.mark.parametrize(
    ("stored", "terms"),
    [
        ('{"version":1,"kept":["dags","sql"],"is_limited":true,"assumed":"2"}', Terms(1, ("dags", "sql"), True, "2")),
        ('{"version":2,"is_limited":false}', None),
        ("", None),
    ],
)
def test_stored_terms_are_read_or_count_as_those_of_an_earlier_release(stored, terms):
    assert earlier._recorded(Mock(metadata=Mock(annotations={earlier.ANNOTATION: stored}))) == terms

"""Which files `-f` takes as DAG files, and what goes into their image."""

import json
import subprocess

import pytest

from cloudless.ctl.resources.dags import interpreter, stated_settings, summary
from cloudless.ctl.resources.dags.files import divide
from cloudless.resources.workflow.airflow import execution

DAG = "from airflow import DAG\n"


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_a_dags_directory_brings_its_neighbours_but_no_hidden_file(tmp_path):
    kept = {"dags/a.py": DAG, "dags/old/b.py": DAG, "dags/team/c.py": DAG, "dags/t.yaml": "a: 1", "include/q.sql": ""}
    kept["dags/volume.yaml"] = "apiVersion: cloudless.dev/v1"
    write(tmp_path, kept | {"dags/.airflowignore": "old/ # retired", "dags/.env": "", "notes.txt": ""})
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
        "pandas<3",
        "pyarrow",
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
    assert set(bundle.code()) == {"dags/a.py", "lib/x.py", "mounts/srv/seeds/a.csv", "sql/q.sql"}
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
    assert bundle.requirements()[1:] == ["psycopg2-binary==2.9", "rich", "tqdm==4.1"]


def test_of_a_larger_repository_only_what_the_code_names_is_taken(tmp_path):
    code = DAG + "from common import x\nopen('/opt/airflow/seeds/a.csv')\nrow['billing']\nget('http://h/billing/1')"
    kept = {"airflow/dags/a.py": code, "airflow/seeds/a.csv": "", "common/x.py": "import more", "more.py": ""}
    bundle = project(
        tmp_path, kept | dict.fromkeys((".git/HEAD", "airflow/billing/x", "src/web.js", "data/hr.csv"), "")
    )
    assert set(bundle.code()) == {"dags/a.py", "seeds/a.csv", "common/x.py", "more.py"}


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
    assert set(bundle.code()) == set(files)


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
    assert bundle.requirements()[1:] == ["pandas==1.5.3", "numpy<2", "pyarrow<18"]


@pytest.mark.parametrize(("stated", "wanted"), [("", "pandas<3"), ("pandas", "pandas<3"), ("pandas>=3", "pandas>=3")])
def test_a_project_of_airflow_2_gets_the_pandas_of_its_images(tmp_path, stated, wanted):
    files = {"dags/a.py": DAG + "import pandas", "requirements.txt": f"apache-airflow==2.9.3\n{stated}"}
    assert project(tmp_path, files).requirements()[1:] == [wanted, "pyarrow"]

"""Which files `-f` takes as DAG files, and what goes into their image."""

import pytest

from cloudless.ctl.resources.dags.files import divide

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
    assert bundle.requirements() == ["apache-airflow[http]==3.3.2", "apache-airflow-providers-ftp", "pandas"]

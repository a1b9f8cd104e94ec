"""Every relative link in the Markdown files leads to a file, and its anchor to a heading. The site has every page."""

import re
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).parents[3]
DOCUMENTS = sorted([*ROOT.glob("*.md"), *ROOT.glob("deployments/*.md"), *ROOT.glob("docs/**/*.md")])
DOCS = ROOT / "docs"


def prose(document):
    return re.sub(r"^```.*?^```", "", document.read_text(), flags=re.MULTILINE | re.DOTALL)


def anchors(document):
    """GitHub's: lower case, without punctuation, hyphens for spaces."""
    headings = re.findall(r"^#+ (.*)", prose(document), flags=re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_links_resolve(document):
    broken = []
    for link in re.findall(r"\]\(([^)]+)\)", prose(document)):
        if "://" in link:
            continue
        name, _, anchor = link.partition("#")
        target = document.parent / name if name else document
        if not target.exists() or (anchor and anchor not in anchors(target)):
            broken.append(link)
    assert broken == []


def test_no_link_leaves_the_site():
    """The site contains only docs/, and its build checks only the links to pages."""
    leaving = [
        f"{page.relative_to(ROOT)}: {link}"
        for page in DOCS.rglob("*.md")
        for link in re.findall(r"\]\((\.\./[^)#]+)", prose(page))
        if not (page.parent / link).resolve().is_relative_to(DOCS.resolve())
    ]
    assert leaving == [], "name these files by their path, without a link"


def test_named_example_files_exist():
    pattern = r"`((?:config|deployments|examples|proto|sdk)/[\w./-]+)`"
    named = {path for page in DOCS.glob("*.md") for path in re.findall(pattern, prose(page))}
    assert len(named) > 10
    assert [path for path in named if not (ROOT / path).exists()] == []


def test_the_navigation_has_every_page():
    listed = re.findall(r"^ +- (?:.*: )?(\S+\.md)$", (ROOT / "mkdocs.yml").read_text(), flags=re.MULTILINE)
    pages = [page for page in DOCS.rglob("*.md") if not page.match("adr/[0-9]*")]  # adr/README.md lists the records
    assert sorted(listed) == sorted(str(page.relative_to(DOCS)) for page in pages)


def redirects():
    plugins = yaml.load((ROOT / "mkdocs.yml").read_text(), Loader=yaml.BaseLoader)["plugins"]
    return next(each["redirects"]["redirect_maps"] for each in plugins if isinstance(each, dict))


def test_every_released_page_exists_or_redirects():
    """Each release appends its new pages to the list."""
    released = (ROOT / "test/golden/released-pages.txt").read_text().split()
    assert {"inside.md", "compose.md", "disasters.md"} <= set(released)  # of each release
    moved = redirects()
    assert [page for page in released if not (DOCS / page).exists() and page not in moved] == []


def test_every_redirect_leads_from_a_removed_page_to_an_existing_one():
    wrong = []
    for old, new in redirects().items():
        name, _, anchor = new.partition("#")
        if (DOCS / old).exists() or not (DOCS / name).exists() or (anchor and anchor not in anchors(DOCS / name)):
            wrong.append(f"{old}: {new}")
    assert wrong == []

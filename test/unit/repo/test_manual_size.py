"""The manual stays small enough to read, and its guides speak of the product, not of its tests."""

import re
from pathlib import Path

DOCS = Path(__file__).parents[3] / "docs"
PAGES = {str(page.relative_to(DOCS)): page.read_text() for page in DOCS.rglob("*.md") if page.parent.name != "adr"}
FOR_CONTRIBUTORS = ("architecture.md", "performance.md", "requirements.md", "contributing/")


def test_there_are_at_most_65_pages():
    assert 0 < len(PAGES) <= 65, "add to the page of the same job instead"


def test_no_guide_names_a_test():
    test = re.compile(r"(?<![\w/-])test/\w+/[\w/.]*|\b(?:test|check)_\w+\.py|::test_\w+")
    assert test.search(PAGES["requirements.md"])
    guides = {name: text for name, text in PAGES.items() if not name.startswith(FOR_CONTRIBUTORS)}
    assert [f"{name}: {found}" for name, text in guides.items() for found in test.findall(text)] == []

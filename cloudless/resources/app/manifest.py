"""Defines App manifests. They hold an app's settings, not its resources."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.resources import registered
from cloudless.resources.app import git
from cloudless.resources.app.model import AppSpec, validate_app
from cloudless.resources.app.updates import POLICY_DOCS, AppUpdatePolicy
from cloudless.resources.document import Document


@dataclass(frozen=True, slots=True)
class AppManifest(Document):
    spec: AppSpec

    kind = registered("App")
    validate = validate_app
    field_docs = {"metadata": "Name, namespace and labels of the app.", "spec": "How the app is kept up to date."}
    spec_docs = {
        AppSpec: {
            "updates": "When the app looks for new images, and what happens if they fail.",
            "git": "The repository that the app follows.",
        },
        git.AppGitSource: git.SPEC_DOCS,
        AppUpdatePolicy: POLICY_DOCS,
    }

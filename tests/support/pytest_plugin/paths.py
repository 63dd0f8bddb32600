"""Where the sample projects are."""

from __future__ import annotations

from pathlib import Path

PROJECTS = Path(__file__).parents[2] / "pytest_plugin" / "projects"

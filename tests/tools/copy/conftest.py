from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.registry.client import RegistryClient
from kcluster.tools.copy.masks.masking import TopicMasker
from kcluster.tools.copy.masks.pseudonyms import SECRET_VARIABLE
from tests.support.copy.masking import SECRET, Read


@pytest.fixture
def read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Read:
    monkeypatch.setenv(SECRET_VARIABLE, SECRET)

    def read(
        text: str, registry: RegistryClient | None = None, encoding: str = "utf-8"
    ) -> TopicMasker:
        (tmp_path / "mask.toml").write_text(text, encoding)
        return TopicMasker(tmp_path / "mask.toml", registry)

    return read

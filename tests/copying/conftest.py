from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.copying.masks import Masks
from kcluster.copying.pseudonyms import SECRET_VARIABLE
from kcluster.registry.client import RegistryClient
from tests.copying.test_masks import SECRET, Read


@pytest.fixture
def read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Read:
    monkeypatch.setenv(SECRET_VARIABLE, SECRET)

    def read(text: str, registry: RegistryClient | None = None, encoding: str = "utf-8") -> Masks:
        (tmp_path / "mask.toml").write_text(text, encoding)
        return Masks(tmp_path / "mask.toml", registry)

    return read

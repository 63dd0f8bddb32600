"""Where the expected output of the client programs is."""

from __future__ import annotations

from pathlib import Path

EXPECTED = Path(__file__).parent / "expected"

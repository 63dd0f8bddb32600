"""The number of examples that each model test tries."""

from __future__ import annotations

import os

EXAMPLES = int(os.environ.get("MODEL_EXAMPLES", "40"))
"""Number of examples for each model. `make fuzz` runs more."""

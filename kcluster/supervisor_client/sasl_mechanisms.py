"""Parses the option `--auth`, which says how clients authenticate."""

from __future__ import annotations

from typing import Final

from kcluster.errors import InvalidInput
from kcluster.supervisor_client.option_names import option_name, start_hint

SCRAM: Final = ("SCRAM-SHA-256", "SCRAM-SHA-512")

MECHANISMS: Final = (*SCRAM, "PLAIN", "OAUTHBEARER")
"""Kafka's names of the SASL mechanisms that brokers know, in the order in which they list them."""

SHORT_NAMES: Final = {"SCRAM": SCRAM, "OAUTH": ("OAUTHBEARER",), "NONE": ()}


def parse_mechanisms(text: str) -> tuple[str, ...]:
    """Parse "scram" or "scram-sha-256,plain"; "none" gives no mechanism. Raises UsageError."""
    chosen: set[str] = set()
    names = [name.strip().upper().replace("_", "-") for name in text.split(",")]
    for name in names:
        mechanisms = SHORT_NAMES.get(name, (name,))
        if not set(mechanisms) <= set(MECHANISMS) or (name == "NONE" and len(names) > 1):
            raise InvalidInput(
                f"{option_name('auth')} {text} is not a list of mechanisms",
                "it takes scram, scram-sha-256, scram-sha-512, plain and oauthbearer, separated by"
                " commas, or none alone",
                start_hint(auth="scram"),
            )
        chosen.update(mechanisms)
    return tuple(name for name in MECHANISMS if name in chosen)

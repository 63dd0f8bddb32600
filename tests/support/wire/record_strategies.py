"""Hypothesis strategies for records and codecs."""

from __future__ import annotations

from hypothesis import strategies as st

from kcluster.wire.records.batches import (
    Record,
)
from kcluster.wire.records.compression import Compression

BASE_MS = 1_700_000_000_000

records = st.lists(
    st.builds(
        Record,
        value=st.none() | st.binary(max_size=300),
        key=st.none() | st.binary(max_size=80),
        headers=st.just(()) | st.just([("trace", b"1"), ("none", None)]),
        timestamp=st.integers(BASE_MS - 10**9, BASE_MS + 10**9),
    ),
    min_size=1,
    max_size=12,
)

codecs = st.sampled_from(Compression)

"""Chooses the columns of the matrix of partitions, and their widths."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from kcluster.tui.overview.partition_rows import PartitionRows
from kcluster.tui.view import View

CURSOR = 2
"""The width of the column for the cursor."""
NAME_MIN = 10
"""The least width of the column for the name of a partition."""
LEADER = 7
"""The width of the column for the leader."""
ISR_MAX = 18
"""The greatest width of the list of in-sync replicas."""
BELOW_MIN = " <min"
"""This text follows an ISR that is smaller than `min.insync.replicas`."""
HIGH_WATERMARK = 10
RATE = 6
SIZE = 6
LAG = 5

BAR_MIN = 4
"""A replica has a bar only if there is this much room for it."""
NAME_BESIDE_BARS = 12
"""A long name is shortened down to this width to make room for the bars."""
BAR_BESIDE_SIZE = 8
"""A replica's size is shown only if its bar keeps this width."""
BAR_BESIDE_RATE = 8
"""A local cluster has the column for the write rate only if the bars keep this width."""
BAR_MAX = 60
"""The greatest width of the bar of a replica."""
ROLE = 3
"""The width of the letter for the role of a replica, with the line that separates the cells."""
WHOLE_CELL = ROLE + BAR_BESIDE_SIZE + SIZE + LAG + 1

WITH_LEADER = 100
"""The width from which the matrix has a column for the leader."""
WITH_HIGH_WATERMARK = 70
"""The width from which the matrix has a column for the high watermark."""


class MatrixLayout(NamedTuple):
    """The widths of the columns, from left to right. A column with the width 0 is left out."""

    name: int
    leader: int
    isr: int
    high_watermark: int
    rate: int
    leader_size: int
    """An external cluster shows the leader's log size if the sizes of all replicas do not fit."""
    brokers: list[int]
    """The brokers, if each has a column of cells. If this is empty, a row lists the replicas in the
    order of their assignment, each with the id of its broker."""
    cells: int
    """The number of cells in a row. Each has the following parts."""
    role: int
    bar: int
    size: int
    lag: int
    margin: int


def choose_layout(
    view: View, rows: PartitionRows, width: int, *, is_below_min_isr: bool
) -> MatrixLayout:
    """Divide the inner width of the matrix. `is_below_min_isr` says whether any row that is shown
    is below `min.insync.replicas`. The high watermark gives way to the bars and the lag of the
    replicas. The write rate of a local cluster gives way to all other columns."""
    divide = partial(_divide_width, view, rows, width, is_below_min_isr=is_below_min_isr)
    least_rate = RATE if view.is_external else 0
    without = divide(high_watermark=0, rate=least_rate)
    if width < WITH_HIGH_WATERMARK:
        return without
    usual = divide(high_watermark=HIGH_WATERMARK, rate=least_rate)
    if usual.lag != without.lag or bool(usual.bar) != bool(without.bar):
        return without
    whole = divide(high_watermark=HIGH_WATERMARK, rate=RATE)
    keeps_columns = (whole.name, whole.size, whole.cells) == (usual.name, usual.size, usual.cells)
    return whole if keeps_columns and whole.bar >= BAR_BESIDE_RATE else usual


def _divide_width(
    view: View,
    rows: PartitionRows,
    width: int,
    *,
    high_watermark: int,
    rate: int,
    is_below_min_isr: bool,
) -> MatrixLayout:
    brokers = view.brokers
    has_bars = not view.is_external
    digits = max((len(str(broker.id)) for broker in brokers), default=1)
    leader = LEADER if width >= WITH_LEADER else 0
    isr_ids_width = min(ISR_MAX, rows.most_replicas * (digits + 1))
    isr = 1 + max(len(" none"), isr_ids_width)
    if is_below_min_isr:
        isr += len(BELOW_MIN) - digits - 1  # Such an ISR lacks at least one replica.
    room = width - CURSOR - leader - isr - high_watermark - rate - 1
    usual_name_width = min(rows.longest_name, width * 2 // 7)
    name = max(NAME_MIN, usual_name_width)

    # With more brokers than replicas, a column for each broker would be mostly empty.
    is_by_broker = has_bars and (
        len(brokers) <= rows.most_replicas or len(brokers) * WHOLE_CELL <= room - name
    )
    cells = max(1, len(brokers) if is_by_broker else rows.most_replicas)
    role = ROLE if is_by_broker else ROLE + 1 + digits
    room_beside_cells = room - cells * (WHOLE_CELL - ROLE + role)
    fitting_name_width = min(rows.longest_name, room_beside_cells)
    name = max(name, fitting_name_width)
    if has_bars:  # A long name gives way to the bars.
        room_beside_bars = room - cells * (role + BAR_MIN + LAG)
        name = min(name, max(NAME_BESIDE_BARS, room_beside_bars))
    spare = (room - name) // cells - role
    lag = 0
    least_bar = BAR_MIN if has_bars else 0
    has_lags = has_bars or any(broker.max_lag is not None for broker in brokers)
    if has_lags and spare >= LAG + least_bar:
        lag = LAG
    has_sizes = any(broker.size is not None for broker in brokers)
    reserved_for_bar = BAR_BESIDE_SIZE if has_bars else 0
    size = 0
    if has_sizes and spare - lag - SIZE >= reserved_for_bar:
        size = SIZE
    spare -= lag + size
    margin = 1 if spare > reserved_for_bar else 0
    bar = 0
    if has_bars and spare >= BAR_MIN:
        bar = min(BAR_MAX, spare - margin)
    left_over = room - name - cells * (role + bar + size + lag + margin)
    has_leader_size = has_sizes and not has_bars and not size and left_over >= SIZE
    return MatrixLayout(
        name=name,
        leader=leader,
        isr=isr,
        high_watermark=high_watermark,
        rate=rate,
        leader_size=SIZE if has_leader_size else 0,
        brokers=[broker.id for broker in brokers] if is_by_broker else [],
        cells=cells,
        role=role,
        bar=bar,
        size=size,
        lag=lag,
        margin=margin,
    )

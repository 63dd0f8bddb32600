"""The colours can be read on the backgrounds of usual terminals, also by colour-blind people."""

from __future__ import annotations

import itertools
import math
import os
import pty

import pytest

from kcluster.tui.terminal.background_colour import BackgroundColourQuery
from kcluster.tui.widgets.colours import DARK, EITHER, LIGHT, Palette, palette_for

DARK_TERMINALS = {
    "xterm": "#000000", "Windows Terminal": "#0c0c0c", "VS Code": "#1e1e1e", "Gruvbox": "#282828",
    "Solarized": "#002b36", "Dracula": "#282a36", "Nord": "#2e3440", "Ubuntu": "#300a24",
}  # fmt: skip
LIGHT_TERMINALS = {
    "xterm": "#ffffff",
    "Solarized": "#fdf6e3",
    "Gruvbox": "#fbf1c7",
    "Catppuccin": "#eff1f5",
    "grey": "#eeeeee",
}

TEXT = ("dim", "focus", "label", "key", "good", "warn", "bad", "leader")
SHAPES = ("bar", "active", "graph")

Matrix = tuple[tuple[float, float, float], ...]
DEFICIENCIES: dict[str, Matrix] = {
    "none": ((1, 0, 0), (0, 1, 0), (0, 0, 1)),
    "protanopia": (
        (0.152286, 1.052583, -0.204868), (0.114503, 0.786281, 0.099216),
        (-0.003882, -0.048116, 1.051998),
    ),
    "deuteranopia": (
        (0.367322, 0.860646, -0.227968), (0.280085, 0.672501, 0.047413),
        (-0.011820, 0.042940, 0.968881),
    ),
}  # fmt: skip
"""How colour-blind people see linear RGB: Machado, Oliveira and Fernandes 2009, severity 1.0."""

APART = 15
"""Distance of two colours in CIELAB; a difference of about 2 can just be noticed side by side."""


def linear(colour: str) -> list[float]:
    parts = [int(colour[at : at + 2], 16) / 255 for at in (1, 3, 5)]
    return [part / 12.92 if part <= 0.04045 else ((part + 0.055) / 1.055) ** 2.4 for part in parts]


def contrast(first: str, other: str) -> float:
    """As WCAG defines it, between 1 and 21."""
    bright, dark = sorted(
        (
            0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05
            for red, green, blue in (linear(first), linear(other))
        ),
        reverse=True,
    )
    return bright / dark


def lab(colour: str, deficiency: Matrix) -> tuple[float, float, float]:
    perceived = [sum(a * b for a, b in zip(row, linear(colour), strict=True)) for row in deficiency]
    red, green, blue = (min(1, max(0, part)) for part in perceived)
    x, y, z = (
        part ** (1 / 3) if part > 0.008856 else 7.787 * part + 16 / 116
        for part in (
            (0.4124 * red + 0.3576 * green + 0.1805 * blue) / 0.95047,
            0.2126 * red + 0.7152 * green + 0.0722 * blue,
            (0.0193 * red + 0.1192 * green + 0.9505 * blue) / 1.08883,
        )
    )
    return 116 * y - 16, 500 * (x - y), 200 * (y - z)


@pytest.mark.parametrize(
    ("palette", "terminals", "least"),
    [
        (DARK, DARK_TERMINALS, 4.5),
        (LIGHT, LIGHT_TERMINALS, 4.5),
        (EITHER, {**LIGHT_TERMINALS, "black": "#000000", "dark grey": "#282828"}, 3),
    ],
    ids=["dark", "light", "either"],
)
def test_text_has_the_contrast_of_wcag_on_usual_terminals(
    palette: Palette, terminals: dict[str, str], least: float
) -> None:
    """4.5 for text, and 3 for shapes and where nobody knows the background."""
    for name, background in terminals.items():
        for style in TEXT + SHAPES:
            ratio = contrast(palette.colour(style), background)
            ratio_min = least if style in TEXT else 3
            assert ratio >= ratio_min, (name, style, ratio)


@pytest.mark.parametrize("deficiency", DEFICIENCIES)
@pytest.mark.parametrize("palette", [DARK, LIGHT, EITHER], ids=["dark", "light", "either"])
def test_good_warning_and_bad_differ_for_the_colour_blind(
    palette: Palette, deficiency: str
) -> None:
    colours = [
        lab(palette.colour(style), DEFICIENCIES[deficiency]) for style in ("good", "warn", "bad")
    ]
    assert (
        min(math.dist(first, other) for first, other in itertools.combinations(colours, 2)) >= APART
    )


@pytest.mark.parametrize(
    ("response", "palette"),
    [
        (b"\x1b]11;rgb:ffff/ffff/dddd\x07\x1b[?62;4c", LIGHT),
        (b"\x1b]11;rgb:1e/1e/2e\x1b\\\x1b[?1;2c", DARK),
        (b"\x1b[?1;2c", EITHER),
    ],
)
def test_the_terminal_is_asked_for_its_background(
    response: bytes, palette: Palette, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("COLORFGBG", raising=False)
    master_fd, terminal_fd = pty.openpty()
    try:
        with BackgroundColourQuery(terminal_fd, terminal_fd) as background:
            os.write(master_fd, response)
            assert palette_for(background.read_colour()) is palette
    finally:
        os.close(master_fd)
        os.close(terminal_fd)


def test_the_environment_says_it_for_a_terminal_that_does_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for text, palette in (("0;15", LIGHT), ("15;default;0", DARK), ("", EITHER), ("x;y", EITHER)):
        monkeypatch.setenv("COLORFGBG", text)
        assert palette_for(None) is palette

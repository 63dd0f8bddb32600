"""A line of text that the user types and edits."""

from __future__ import annotations

from kcluster.tui.widgets.lines import Line, clean, is_safe_to_draw, suffix_that_fits, width_of

TEXT_MAX = 1 << 20
"""The maximum number of characters in a field. Longer pasted text is cut off."""


class TextField:
    def __init__(self, text: str = "") -> None:
        self.text = text
        self._cursor = len(text)
        """The number of characters before the cursor."""

    def press(self, key: str, character: str) -> bool:
        """Edit the text according to a key press. Return False if the key has no meaning here."""
        match key:
            case "backspace":
                self.text = self.text[: max(0, self._cursor - 1)] + self.text[self._cursor :]
                self._cursor = max(0, self._cursor - 1)
            case "delete":
                self.text = self.text[: self._cursor] + self.text[self._cursor + 1 :]
            case "left":
                self._cursor = max(0, self._cursor - 1)
            case "right":
                self._cursor = min(len(self.text), self._cursor + 1)
            case "home" | "ctrl+a":
                self._cursor = 0
            case "end" | "ctrl+e":
                self._cursor = len(self.text)
            case "ctrl+u":
                self.text = self.text[self._cursor :]
                self._cursor = 0
            case "ctrl+w":
                head = self.text[: self._cursor].rstrip()
                head = head[: head.rfind(" ") + 1]
                self.text = head + self.text[self._cursor :]
                self._cursor = len(head)
            case _ if len(character) == 1 and is_safe_to_draw(character):
                self.insert(character)
            case _:
                return False
        return True

    def insert(self, text: str) -> None:
        """Insert typed or pasted text. Line breaks and tabs become blanks."""
        text = " ".join(text.splitlines()).replace("\t", " ")[: TEXT_MAX - len(self.text)]
        self.text = self.text[: self._cursor] + text + self.text[self._cursor :]
        self._cursor += len(text)

    def draw(self, width: int, *, is_active: bool = True) -> Line:
        """The text in at most `width` cells. When it is longer, the part around the cursor is
        shown."""
        clean_text = clean(self.text)
        if not is_active:
            return ((_prefix_that_fits(clean_text, width), ""),)
        before = suffix_that_fits(clean_text[: self._cursor], max(1, width * 2 // 3))
        under = clean_text[self._cursor : self._cursor + 1] or " "
        after = _prefix_that_fits(
            clean_text[self._cursor + 1 :], max(0, width - width_of(before + under))
        )
        return ((before, ""), (under, "reverse"), (after, ""))


def _prefix_that_fits(text: str, width: int) -> str:
    """As many characters from the beginning as fit into `width` cells."""
    text = text[:width]
    while width_of(text) > width:
        text = text[:-1]
    return text

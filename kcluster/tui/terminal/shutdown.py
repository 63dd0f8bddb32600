"""Makes the TUI's process exit after a signal or at the end of its input, whatever it is doing.

A thread waits for both, because the main thread may be busy, or may wait for a terminal that does
not read. The thread first asks the application to exit. If the process is still there after
`GRACE_S`, the thread kills the child processes, restores the terminal, and exits.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import select
import signal
import termios
import threading
from collections.abc import Callable, Iterable
from typing import Final, NoReturn, Self

from kcluster.basics.signals import ENDING_SIGNALS
from kcluster.tui.terminal.output_writer import OutputWriter
from kcluster.world.platform import is_open_terminal

GRACE_S: Final = 1.4
RESTORE_S: Final = 0.2
"""How long to wait until the terminal has read the `RESTORE` sequence. With `GRACE_S`, the process
exits within 2 s."""
INPUT_POLL_S: Final = 0.2
PROBES: Final = 20
"""How often in a row the input has to be readable and empty. A single time proves nothing, because
Textual's thread may have read a key between the two system calls."""

RESTORE: Final = (
    # CAN ends a sequence that was cut off. The modes are those of xterm's "Control Sequences".
    b"\x18\x1b[?2026l\x1b[0m"  # synchronized output, colours
    b"\x1b[?1000l\x1b[?1003l\x1b[?1006l\x1b[?1015l\x1b[?1016l"  # the mouse
    b"\x1b[?1004l\x1b[?2004l\x1b[?2048l"  # reports of the focus, of pastes and of the size
    b"\x1b[<u\x1b[?7h\x1b[?1049l\x1b[?25h"  # kitty's keys, wrapping, alternate screen, cursor
)


class ShutdownGuard:
    """A context manager that makes the process exit within a deadline after one of the signals."""

    def __init__(
        self, signals: Iterable[int] = ENDING_SIGNALS, *, exit_code: int | None = None
    ) -> None:
        """`exit_code` is used when the process is forced to exit. The default is 128 plus the
        signal number."""
        self.signal = 0
        """The first signal that has arrived, or 0."""
        self.kills: list[Callable[[], object]] = []
        """Functions that kill child processes without waiting. They are called at the end of the
        block or of the process, from any thread, and maybe twice."""
        self._signals = tuple(signals)
        self._exit_code = exit_code
        self._on_end: Callable[[], object] = lambda: None
        self._is_left = threading.Event()
        self._thread = threading.Thread(target=self._wait_for_signal, name="ending", daemon=True)

    def __enter__(self) -> Self:
        self._arrived, self._wakeup = os.pipe()
        os.set_blocking(self._wakeup, False)
        self._handlers = {number: signal.getsignal(number) for number in self._signals}
        self.set_exit_callback(self._on_end)
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not None and (self.signal or self._has_input_ended()):
            self._exit_now()  # the terminal may not take the text of the error
        self._kill_children()
        for number, handler in self._handlers.items():
            signal.signal(number, handler)
        signal.set_wakeup_fd(-1)
        self._is_left.set()
        os.close(self._wakeup)
        self._thread.join()
        os.close(self._arrived)

    def set_exit_callback(self, on_end: Callable[[], object]) -> None:
        """Have `on_end` called, from any thread and maybe twice, when the process has to exit. This
        also takes the signals back from Textual's `WebDriver`."""
        # Python writes the number of a signal to this pipe at once. A handler would have to wait
        # for the main thread.
        signal.set_wakeup_fd(self._wakeup, warn_on_full_buffer=False)
        for number in self._signals:
            signal.signal(number, lambda *_: None)
        self._on_end = on_end
        if self.signal:
            on_end()

    def _wait_for_signal(self) -> None:
        while not self.signal:
            if select.select([self._arrived], [], [], INPUT_POLL_S)[0]:
                numbers = os.read(self._arrived, 64)
                if not numbers:
                    return
                self.signal = next((number for number in numbers if number in self._signals), 0)
            elif self._has_input_ended():
                self.signal = signal.SIGHUP
        try:
            self._before_exit()
            self._on_end()
        finally:
            if not self._is_left.wait(GRACE_S):
                self._exit_now()

    def _exit_now(self) -> NoReturn:
        try:
            self._kill_children()
            self._restore_terminal()
        finally:
            by_signal = 128 + (self.signal or signal.SIGHUP)
            os._exit(by_signal if self._exit_code is None else self._exit_code)

    def _kill_children(self) -> None:
        for kill in self.kills:
            kill()

    def _has_input_ended(self) -> bool:
        return False

    def _before_exit(self) -> None:
        """A hook for subclasses, which is called before the application is asked to exit."""

    def _restore_terminal(self) -> None:
        """A hook for subclasses, which restore the terminal here before the process is forced to
        exit."""


class TuiShutdownGuard(ShutdownGuard):
    """The shutdown guard of a process that shows the TUI. The end of its input counts as SIGHUP."""

    def __init__(self, *, is_tab: bool) -> None:
        """`is_tab` is True for a process that serves a browser tab, which has pipes instead of a
        terminal."""
        super().__init__()
        self.is_tab = is_tab
        self.output_writer = OutputWriter(1 if is_tab else 2)  # as Textual's drivers
        self.is_drawing = True
        """Whether the terminal may be in the modes of the application."""
        self._modes = None if is_tab else termios.tcgetattr(0)

    def _has_input_ended(self) -> bool:
        if not self.is_drawing:
            return self._is_terminal_gone()  # Ctrl-D would now look like the end
        # Linux refuses every ioctl on a terminal that has hung up. A closed pipe, and a terminal on
        # macOS, are readable and have no bytes; `poll` does not work on terminals there.
        try:
            return all(
                select.select([0], [], [], 0)[0]
                and not any(fcntl.ioctl(0, termios.FIONREAD, bytes(4)))
                for _ in range(PROBES)
            )
        except OSError:
            return True

    def _is_terminal_gone(self) -> bool:
        return not (self.is_tab or is_open_terminal(0))

    def _before_exit(self) -> None:
        """Redirect the output to /dev/null if the terminal is gone, so that a failed write does not
        keep the command from its last steps."""
        if self._is_terminal_gone():
            with open(os.devnull, "wb") as nowhere:  # noqa: PTH123
                os.dup2(nowhere.fileno(), 1)
                os.dup2(nowhere.fileno(), 2)

    def _restore_terminal(self) -> None:
        if self._modes is None or not self.is_drawing or _is_in_background():
            return
        self.output_writer.close(RESTORE, before_last=_flush_terminal)
        with contextlib.suppress(termios.error):
            termios.tcsetattr(0, termios.TCSANOW, self._modes)
        self.output_writer.drain(RESTORE_S)


def _flush_terminal() -> None:
    """Discard what the terminal has not read, so that a full terminal has room for `RESTORE`.

    The flush must come before `RESTORE` is written, or it could discard that sequence too."""
    with contextlib.suppress(termios.error):
        termios.tcflush(0, termios.TCIOFLUSH)


def _is_in_background() -> bool:
    """Whether another program has the terminal. A change of its modes would stop this process."""
    try:
        return os.tcgetpgrp(0) != os.getpgrp()
    except OSError:  # it is not the controlling terminal
        return False

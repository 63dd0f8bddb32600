"""Commands use this module to handle signals for a limited time.

A command that handles a signal usually prints something before it exits. Its terminal may have
stopped reading, as after a dropped ssh connection, and the command would then never exit. So after
a termination signal, this module stops writing to a terminal that does not read.
"""

from __future__ import annotations

import _thread
import math
import os
import select
import signal
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Final

from kcluster.basics import clock
from kcluster.basics.signals import ENDING_SIGNALS
from kcluster.world.platform import is_open_terminal

STUCK_S: Final = 1.0
"""After a signal, output to a terminal is abandoned once it has been blocked for this long."""
POLL_S: Final = 0.2
EVENT_POLL_S: Final = 0.05

WAKE: Final = signal.SIGURG
"""The signal that interrupts a blocked write to a terminal. It has no other effect, even without a
handler."""


@contextmanager
def handle_signals(
    numbers: Iterable[int], handler: Callable[[int, FrameType | None], None]
) -> Iterator[None]:
    """In the block, `handler` receives these signals.

    After the block, the previous handlers receive them again.
    """
    terminals = [descriptor for descriptor in (1, 2) if os.isatty(descriptor)]

    def detach_dead_terminals_and_handle(number: int, frame: FrameType | None) -> None:
        if number in ENDING_SIGNALS and terminals:
            _detach_dead_terminals(terminals.copy())
            terminals.clear()
        handler(number, frame)

    before = {number: signal.signal(number, detach_dead_terminals_and_handle) for number in numbers}
    try:
        yield
    finally:
        for number, previous in before.items():
            signal.signal(number, previous)


class InterruptEvent(threading.Event):
    """The event that is set when the user asks a command to finish its work and exit.

    A signal handler sets it, possibly in the middle of `wait`. So it uses no lock: with that of the
    base class, the handler would wait for its own thread for ever."""

    signal_number = 0
    _is_set = False

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True

    def wait(self, timeout: float | None = None) -> bool:
        return clock.wait_until(self.is_set, math.inf if timeout is None else timeout, EVENT_POLL_S)


@contextmanager
def catch_interrupts() -> Iterator[InterruptEvent]:
    """Yield an event that the first Ctrl-C or SIGTERM sets, so that the command can finish its
    work. A second signal raises KeyboardInterrupt."""
    interrupted = InterruptEvent()

    def set_interrupted_or_raise(number: int, _: object) -> None:
        if interrupted.is_set():
            raise KeyboardInterrupt
        interrupted.signal_number = number
        interrupted.set()

    with handle_signals((signal.SIGINT, signal.SIGTERM), set_interrupted_or_raise):
        yield interrupted


@contextmanager
def interrupt_on_termination(*, has_children: bool = False) -> Iterator[None]:
    """A context manager or decorator for a command that prints until it is terminated.

    If standard output is a terminal, closing the terminal stops the command, and terminating
    signals raise KeyboardInterrupt, so that the command can restore the terminal. With
    `has_children`, the signals also raise KeyboardInterrupt without a terminal, so that the command
    can stop its child processes.
    """
    is_terminal = os.isatty(1)
    is_main_thread = threading.current_thread() is threading.main_thread()
    if not is_main_thread or not (is_terminal or has_children):
        yield
        return
    received: list[int] = []
    is_left = threading.Event()

    def raise_keyboard_interrupt(number: int, _: object) -> None:
        # A terminal that is closed may cause a second SIGHUP, which must not interrupt the cleanup.
        received.append(number)
        if number != signal.SIGHUP or len(received) == 1:
            raise KeyboardInterrupt

    def poll_for_hangup() -> None:
        while not is_left.wait(POLL_S):
            if not is_open_terminal(1):
                if not received:
                    signal_main_thread(signal.SIGTERM)
                return

    numbers = [sig for sig in ENDING_SIGNALS if signal.getsignal(sig) is not signal.SIG_IGN]
    try:
        with handle_signals(numbers, raise_keyboard_interrupt):
            if is_terminal:
                threading.Thread(target=poll_for_hangup, name="terminal", daemon=True).start()
            yield
    finally:
        is_left.set()
        if received and received[0] != signal.SIGINT:
            signal.raise_signal(received[0])


def _detach_dead_terminals(terminals: list[int]) -> None:
    """Stop writing to these descriptors: at once if their terminal is closed, and otherwise as soon
    as it blocks."""
    signal.signal(WAKE, lambda *_: None)
    for descriptor in terminals:
        if is_open_terminal(descriptor):
            # A handler cannot use `threading`, whose locks the interrupted code may hold.
            _thread.start_new_thread(_detach_when_blocked, (descriptor,))
        else:
            _detach_terminal(descriptor)


def _detach_when_blocked(descriptor: int) -> None:
    while is_open_terminal(descriptor) and select.select([], [descriptor], [], STUCK_S)[1]:
        time.sleep(POLL_S)
    _detach_terminal(descriptor)
    signal_main_thread(WAKE)  # Python repeats the interrupted write, with the new file


def _detach_terminal(descriptor: int) -> None:
    """Disconnect a descriptor from its terminal. Afterwards notes are dropped, and results raise
    BrokenPipeError, as after `| head`, so that no command commits a record that nobody has
    received."""
    if descriptor == 1:
        reader, writer = os.pipe()
        os.close(reader)
    else:
        writer = os.open(os.devnull, os.O_WRONLY)
    os.dup2(writer, descriptor)
    os.close(writer)


def signal_main_thread(number: int) -> None:
    signal.pthread_kill(threading.main_thread().ident or 0, number)

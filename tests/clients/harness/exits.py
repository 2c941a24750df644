"""Recognizes a process that crashed or that ended without being asked to."""

import re
import signal
from pathlib import Path

PANIC = re.compile(r"^.*\bpanicked at .*(\n.*)?", re.MULTILINE)
# The exit codes with which a process obeys a signal. A JVM reports 128 plus the signal's number.
OBEDIENT_CODES: dict[int, set[int]] = {
    signal.SIGKILL: {-signal.SIGKILL},
    signal.SIGTERM: {0, -signal.SIGTERM, 128 + signal.SIGTERM},
    signal.SIGINT: {0, -signal.SIGINT, 128 + signal.SIGINT},
}
# Rust exits with this code when the main thread unwinds.
PANIC_CODE = 101


class UnexpectedExit(RuntimeError):
    """A crash, a panic or an exit without a request. Polling loops retry after an AssertionError, so this is none."""

    def __init__(self, description: str) -> None:
        super().__init__(description)
        raised.append(self)


# Lets a test runner find the errors that a thread or an `except` has swallowed.
raised: list[UnexpectedExit] = []


def describe(code: int) -> str:
    return f"was ended by {signal.Signals(-code).name}" if code < 0 else f"exited with {code}"


def is_crash(code: int) -> bool:
    """Whether the exit code is one that no test may expect."""
    return code < 0 or code == PANIC_CODE


def check_command(command: object, code: int | None, output: str) -> None:
    """Raises if a command crashed or printed a panic. `code` is None if the test ended the command."""
    if code is not None and is_crash(code):
        raise UnexpectedExit(f"{command} {describe(code)}\n{output[-5000:]}")
    if panic := PANIC.search(output):
        raise UnexpectedExit(f"{command} panicked\n{panic[0]}")


class ExitWatch:
    """Judges one run of a process by its exit code and by the lines that it appends to `log`."""

    def __init__(self, log: Path) -> None:
        # The open file outlasts a test that removes the log.
        log.touch()
        self._log = log.open("rb")
        self._log.seek(0, 2)
        self._partial_line = b""
        self._allowed_codes: set[int] = set()
        self._is_over = False

    def note_signal(self, number: int) -> None:
        self._allowed_codes |= OBEDIENT_CODES.get(number, set())

    def expect(self, code: int) -> None:
        """Accepts an exit code that the caller will see, unless it is a crash."""
        if not is_crash(code):
            self._allowed_codes.add(code)

    def problem(self, code: int | None) -> str | None:
        """Describes the first problem of the run, once. `code` is None while the process runs."""
        if self._is_over:
            return None
        text = self._partial_line + self._log.read()
        self._partial_line = text[text.rfind(b"\n") + 1 :]
        found = None
        if b"panicked at " in text and (panic := PANIC.search(text.decode(errors="replace"))):
            found = f"panicked: {panic[0]}"
        elif code is not None and code not in self._allowed_codes:
            found = f"{describe(code)}, which the test did not ask for"
        if found or code is not None:
            self._is_over = True
            self._log.close()
        return found

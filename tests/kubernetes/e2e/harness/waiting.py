"""Polls a condition with a timeout."""

import time


def eventually(condition, timeout=60.0, pause=0.25, what=None):
    """Polls until `condition()` is true, and returns its value. Assertion and lookup errors are retried."""
    end = time.monotonic() + timeout
    while True:
        error = None
        try:
            value = condition()
            if value:
                return value
        except (AssertionError, OSError, LookupError, ValueError, TypeError) as caught:
            error = caught
        if time.monotonic() >= end:
            raise AssertionError(f"{what or 'it'}: not true within {timeout} s ({error})") from error
        time.sleep(pause)

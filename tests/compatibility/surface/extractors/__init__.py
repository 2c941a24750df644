"""Derives the public surface of a build, with one module for each list."""

from dataclasses import dataclass, field


@dataclass
class Surface:
    """The entries of one list, each a line of text."""

    entries: set[str] = field(default_factory=set)
    # Entries that hold but need not be stored, such as the flags of a command under its alias.
    implied: set[str] = field(default_factory=set)

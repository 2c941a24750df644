"""The operations that a move needs from an application."""

from abc import ABC, abstractmethod


class Application(ABC):
    """All settings but the bootstrap address stay the same from one start to the next."""

    # The patterns of the topics that are promoted together when the application moves.
    topics: tuple[str, ...]

    @abstractmethod
    def deploy(self, cluster):
        """Prepares the application, and starts it for the first time."""

    @abstractmethod
    def start(self, address):
        """Starts the application after a `stop`."""

    @abstractmethod
    def feed(self):
        """Gives the application more input, and notes that in the ledger."""

    @abstractmethod
    def stop(self):
        """Stops the application cleanly."""

    def feed_backlog(self):
        """Gives the stopped application input for its next start."""
        self.feed()

    @abstractmethod
    def verify(self):
        """Waits for the output of all input since `deploy`, which must equal the ledger."""

"""Records sends and acknowledgements, and verifies a log against them.

Each record carries its sender and a sequence number. Every acknowledged record must be stored, at most once if the
producer is idempotent, and each sender's numbers must ascend within a partition."""

from .producer import LedgerProducer
from .verify import Verdict, read_partition, verify

__all__ = ["LedgerProducer", "Verdict", "read_partition", "verify"]

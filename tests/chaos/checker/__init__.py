"""Finds violations of Kafka's guarantees in a history. The checker performs no I/O."""

from .alerts import ANOMALIES as ALERT_ANOMALIES
from .dashboards import ANOMALIES as DASHBOARD_ANOMALIES
from .groups import ANOMALIES as _GROUPS
from .history import Finding, History
from .polls import ANOMALIES as _POLLS
from .queue_history import QueueHistory
from .queues import ANOMALIES as QUEUE_ANOMALIES
from .sends import ANOMALIES as _SENDS
from .transaction_history import TransactionHistory
from .transactions import ANOMALIES as TRANSACTION_ANOMALIES

ANOMALIES = {**_SENDS, **_POLLS, **_GROUPS}

__all__ = [
    "ALERT_ANOMALIES", "ANOMALIES", "DASHBOARD_ANOMALIES", "QUEUE_ANOMALIES", "TRANSACTION_ANOMALIES",
    "Finding", "History", "QueueHistory", "TransactionHistory", "check",
]


def check(history, anomalies=ANOMALIES):
    """All findings, by anomaly."""
    return [Finding(name, text) for name, find in anomalies.items() for text in find(history)]

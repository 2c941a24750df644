"""A Kafka-aware proxy that holds back, repeats and drops single requests of transactional producers."""

from .server import Proxy
from .tampering import Action, Tampering

__all__ = ["Action", "Proxy", "Tampering"]

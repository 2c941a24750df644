"""The faults, and the schedule that a seed generates from them."""

from .plan import KINDS, Step, plan

__all__ = ["KINDS", "Step", "plan"]

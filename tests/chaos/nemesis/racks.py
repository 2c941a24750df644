"""The loss of a whole rack, which a healthy cluster must survive with its controller and its leaders."""

import time

from world.links import both_ways, table
from world.network import CLIENTS

from .faults import Fault, fault

# The timeout is generous, because slowness on a busy machine must not fail a run.
FAILOVER_TIMEOUT = 120


def failover_problem(seen: tuple | None, lost: list[int]) -> str:
    """Describes what the survivors' metadata lacks after the loss of these brokers; empty if nothing.

    Only a controller can fence the lost brokers. A reassignment may have left a partition with no replica elsewhere."""
    if seen is None:
        return "no broker responds"
    brokers, _, rows = seen
    if unfenced := sorted(brokers.intersection(lost)):
        return f"no controller has fenced brokers {unfenced}"
    for (topic, index), row in rows.items():
        if set(row["ReplicaNodes"]) - set(lost) and row["LeaderId"] not in brokers:
            return f"{topic}-{index} has no leader among {row['ReplicaNodes']}"
    return ""


class _LoseRack(Fault):
    """Takes a rack away, half of the time that of the controller, and waits until the others have taken over."""

    wants_whole = True

    def lose(self) -> str:
        """Takes the brokers in `self.lost` away and returns what happened to them."""
        raise NotImplementedError

    def begin(self) -> str:
        cluster = self.world.cluster
        rack = cluster.brokers[self.members()[0]].rack
        self.lost = cluster.in_rack(rack)
        names = ", ".join(self.name(number) for number in self.lost)
        action = self.lose()
        began, survivors = time.monotonic(), cluster.without(self.lost)
        while problem := failover_problem(survivors.metadata(), self.lost):
            if time.monotonic() > began + FAILOVER_TIMEOUT:
                raise AssertionError(f"the cluster did not survive the loss of rack {rack}: {problem}")
            time.sleep(0.2)
        return f"rack {rack} with {names} {action}; the others took over after {time.monotonic() - began:.1f} s"


@fault("kill-rack")
class KillRack(_LoseRack):
    """Kills all brokers of a rack at once."""

    def lose(self) -> str:
        for number in self.lost:
            self.world.cluster.brokers[number].kill()
        return "killed"

    def end(self) -> None:
        for number in self.lost:
            self.world.cluster.brokers[number].launch()


@fault("cut-rack")
class CutRack(_LoseRack):
    """Isolates a rack from the other brokers and from the clients. Its brokers still reach each other."""

    def lose(self) -> str:
        others = self.world.cluster.members - set(self.lost)
        self.imposed = table(both_ways(self.lost, [*others, CLIENTS]))
        self.world.network.impose(self.imposed)
        return "cut off"

    def end(self) -> None:
        self.world.network.heal(self.imposed)

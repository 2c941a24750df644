"""Faults of the network."""

import time

from world.cluster import SETTINGS
from world.links import Rule, both_ways, table
from world.network import CLIENTS

from .faults import Fault, fault

COORDINATOR_TOPICS = ("__consumer_offsets", "__transaction_state", "__share_group_state")
# A coordinator stays cut off for this many seconds at least, so that it outlives its lease.
STRANDED_SECONDS = SETTINGS["broker.session.timeout.ms"] / 1000 + 2


class _Links(Fault):
    """A fault that applies rules to links and later removes them."""

    def rules(self):
        """Returns the description and the rules."""
        raise NotImplementedError

    def begin(self):
        text, self.imposed = self.rules()
        self.world.network.impose(self.imposed)
        return text

    def end(self):
        self.world.network.heal(self.imposed)


@fault("cut")
class Cut(_Links):
    """Isolates one broker from the others, and half of the time from the clients too."""

    def rules(self):
        one, *others = self.members()
        text = f"{self.name(one)} cut off from brokers"
        if self.dice.random() < 0.5:
            others.append(CLIENTS)
            text += " and clients"
        return text, table(both_ways([one], others))


@fault("cut-one-way")
class CutOneWay(_Links):
    """Drops one direction of a broker's traffic with some or all other brokers."""

    def rules(self):
        one, *others = self.members()
        others = others[: self.dice.randint(1, len(others))]
        if self.dice.random() < 0.5:
            return f"nothing from {self.name(one)} reaches {others}", table((one, other) for other in others)
        return f"nothing from {others} reaches {self.name(one)}", table((other, one) for other in others)


@fault("cut-controller")
class CutController(_Links):
    """Separates the controller from some brokers, which still reach each other and the clients.

    All inter-broker traffic uses one port, so replication with the controller's broker is cut as well."""

    def rules(self):
        controller = self.world.cluster.controller() or self.members()[0]
        others = sorted(self.world.cluster.members - {controller})
        self.dice.shuffle(others)
        others = others[: self.dice.randint(1, len(others))]
        pairs = both_ways([controller], others)
        if self.dice.random() < 0.3:
            pairs = pairs[::2]
        return f"controller {controller} cut off from {others}, {len(pairs)} directions", table(pairs)


@fault("cut-coordinator")
class CutCoordinator(_Links):
    """Isolates a coordinator from the other brokers, while its clients still reach it."""

    def rules(self):
        seen = self.world.cluster.metadata()
        rows = seen[2] if seen else {}
        coordinators = {row["LeaderId"] for (topic, _), row in rows.items() if topic in COORDINATOR_TOPICS}
        members = self.members()
        one = next((number for number in members if number in coordinators), members[0])
        self.earliest_end = time.monotonic() + STRANDED_SECONDS
        return f"coordinator {self.name(one)} cut off from brokers", table(both_ways([one], members))

    def end(self):
        time.sleep(max(0.0, self.earliest_end - time.monotonic()))
        super().end()


@fault("cut-clients")
class CutClients(_Links):
    """Separates one broker from the clients only."""

    def rules(self):
        one = self.members()[0]
        return f"clients cut off from {self.name(one)}", table(both_ways([one], [CLIENTS]))


@fault("halves")
class Halves(_Links):
    """Splits the cluster in two, optionally with one broker that reaches both sides."""

    def rules(self):
        numbers = self.members()
        if self.dice.random() < 0.5:
            middle, *rest = numbers
            half = (len(rest) + 1) // 2
            return f"{rest[:half]} | {rest[half:]}, {self.name(middle)} hears both", table(both_ways(rest[:half], rest[half:]))
        half = self.dice.randint(1, len(numbers) - 1)
        return f"{numbers[:half]} | {numbers[half:]}", table(both_ways(numbers[:half], numbers[half:]))


@fault("delay")
class Delay(_Links):
    """Packets take longer, and overtake each other."""

    def rules(self):
        numbers = self.members()
        some = numbers[: self.dice.randint(1, len(numbers))]
        rule = Rule(delay=self.dice.choice([0.02, 0.1, 0.3]), jitter=self.dice.choice([0.0, 0.05, 0.2]))
        return f"{rule.delay} s + up to {rule.jitter} s to and from {some}", table(both_ways(some, [*numbers, CLIENTS]), rule)


@fault("loss")
class Loss(_Links):
    """Packets are lost and doubled."""

    def rules(self):
        numbers = self.members()
        rule = Rule(drop=self.dice.choice([0.02, 0.1, 0.25]), duplicate=self.dice.choice([0.0, 0.1]))
        return f"{rule.drop:.0%} lost, {rule.duplicate:.0%} doubled", table(both_ways(numbers, [*numbers, CLIENTS]), rule)

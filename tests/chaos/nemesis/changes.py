"""Administrative changes: reassignments, scaling, and a broker of another cluster."""

from .faults import Fault, fault

STRANGER = 9


@fault("reassign")
class Reassign(Fault):
    """Partitions of all topics get other replicas, in another order; with three brokers it is their order that changes."""

    def begin(self):
        seen = self.world.cluster.metadata()
        if seen is None:
            return "skipped: no broker responds"
        members, topics = sorted(self.world.cluster.members), {}
        for (topic, index), row in seen[2].items():
            if self.dice.random() < 0.5:
                replicas = self.dice.sample(members, len(row["ReplicaNodes"]))
                topics.setdefault(topic, []).append({"PartitionIndex": index, "Replicas": replicas})
        body = {"TimeoutMs": 5000, "Topics": [{"Name": name, "Partitions": rows} for name, rows in topics.items()]}
        answer = self.world.cluster.ask("AlterPartitionReassignments", body, 0, timeout=10) if topics else None
        return f"{sum(map(len, topics.values()))} partitions to other replicas: {_outcome(answer)}"


def _outcome(answer):
    return "no answer" if answer is None else f"error {answer['ErrorCode']}"


def add_spare_brokers(world):
    """Starts the spare brokers as members. Returns what the cluster still lacks after a while, or an empty string."""
    cluster = world.cluster
    for number in world.spare:
        cluster.brokers[number].launch()
        cluster.members.add(number)
    missing = cluster.wait_whole(120)
    world.on_resize(cluster.members)
    return missing


def remove_spare_brokers(world):
    """Removes the spare brokers for good, once they are drained."""
    cluster = world.cluster
    world.on_resize(cluster.members - set(world.spare))
    for number in world.spare:
        cluster.members.discard(number)
        world.stop(number)
        world.unregister(number)
        cluster.brokers[number].disk.wipe()
    missing = cluster.wait_whole(180)
    if missing:
        raise AssertionError(f"the cluster did not recover after scaling down: {missing}")


@fault("scale")
class Scale(Fault):
    """Two more brokers join, get their share, give it back and leave."""

    wants_whole = True

    def begin(self):
        cluster = self.world.cluster
        missing = add_spare_brokers(self.world)
        if not missing:
            self.world.ottla("cluster", "rebalance", "--execute")
        self.grown = f"{len(cluster.members)} brokers{', ' + missing if missing else ''}"
        return f"scaled to {self.grown}"

    def end(self):
        cluster = self.world.cluster
        missing = cluster.wait_whole(180)
        if missing:
            raise AssertionError(f"the cluster did not recover after scaling up: {missing}")
        self.world.ottla("cluster", "drain", *map(str, self.world.spare), "--execute")
        remove_spare_brokers(self.world)


@fault("stranger")
class Stranger(Fault):
    """A broker whose disk is of another cluster, with the id of one of ours, is pointed at this one."""

    def begin(self):
        stranger = self.world.stranger()
        number = self.members()[0]
        stranger.settings.update({"node.id": number, "controller.quorum.bootstrap.servers": self.world.cluster.bootstrap})
        stranger.launch()
        self.broker = stranger
        return f"a broker of another cluster with id {number}"

    def end(self):
        ended = not self.broker.is_running
        self.world.note(f"the foreign broker {'exited' if ended else 'was still running'}: {self.broker.output(1)}")
        if ended:
            self.broker.wait_exit()
        self.broker.kill()

"""Two Ottla clusters, each with a mirror of the other."""

from . import partitions as at
from .cli import Shell
from .mirror import Mirror, offset_range
from .waiting import eventually

REFRESH = "mirror.metadata.refresh.interval.ms"
PROMOTE = "ottla mirror promote old --topics '.*' --quiet-period 200ms"
SWITCH = f"{PROMOTE} --reverse"
FOR_EVER = {"retention.ms": -1}
BY_TIMESTAMPS = {"ottla.retention.arrival.enable": "false"}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": 1, "min.cleanable.dirty.ratio": 0}
OLD = [1_000_000]


class Side:
    """A cluster with its mirror of the other one. Calling it runs a command, and returns all output."""

    def __init__(self, folder, cluster, other, settings):
        self.cluster, self.shell = cluster, Shell(folder, cluster.bootstrap)
        self.mirror = Mirror(cluster, other, settings).create()

    def __call__(self, line, status=0):
        output, _, exit_code = self.shell(f'({line}) 2>&1; printf " %s" $?').decode().rpartition(" ")
        assert int(exit_code) == status, f"`{line}` exited with {exit_code}: {output}"
        return output

    def wait_notice(self, text):
        eventually(lambda: text in self("ottla mirror describe old"))

    def offsets(self, topic="t"):
        return list(at.records(self.cluster, topic))

    def wait_cleanup(self):
        """Waits for two passes of retention and of the cleaner."""
        self.cluster.create("__expired", configs=BY_TIMESTAMPS)
        self.cluster.create("__compacted", configs=COMPACTED)
        for count in (1, 2):
            at.write(self.cluster, "__expired", "w", timestamps=OLD)
            write_one_key(self.cluster, "__compacted")
            eventually(lambda count=count: offset_range(self.cluster, "__expired") == (count, count))
            eventually(lambda: len(self.offsets("__compacted")) == 2)


def commit(group, offset):
    return f"ottla group reset-offsets {group} -t t --to-offset {offset} --execute"


def write_one_key(cluster, topic):
    """Four values, whose timestamps give each its own segment."""
    end = offset_range(cluster, topic)[1]
    for offset in range(end, end + 4):
        at.write(cluster, topic, [(b"k", b"v")], timestamps=[OLD[0] + offset * 10])

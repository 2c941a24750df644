"""The console of an upgraded broker, beside brokers of a released build."""

import functools
import re
import urllib.request

from builds import BrokerOfBuild

from harness.brokers import Ottla, free_ports
from harness.cluster import Cluster
from harness.waiting import eventually

# The metadata version of the first release with a console.
CONSOLE_LEVEL = 5


def test_an_older_broker_is_not_taken_for_a_failed_one(released, released_level):
    def read(path):
        with urllib.request.urlopen(f"http://{address}{path}", timeout=60) as response:
            return " ".join(re.sub("<[^>]*>", " ", response.read().decode()).split())

    address = f"127.0.0.1:{free_ports(1)[0]}"
    with Cluster(make=functools.partial(BrokerOfBuild, released)) as cluster:
        cluster.create("t", 3, 1)
        upgraded = cluster.brokers[1]
        upgraded.stop()
        upgraded.executable = Ottla.binary()
        upgraded.settings["ottla.console.listener"] = address
        upgraded.restart()
        if released_level >= CONSOLE_LEVEL:
            eventually(lambda: "The cluster is healthy" in read("/") and "Live brokers 3" in read("/"), 60)
            for path in ("/", "/brokers", "/topics", "/topics/t/search"):
                assert not re.search("older version|not respond|leaves out", read(path), re.IGNORECASE), path
            return
        eventually(lambda: "The cluster is healthy, but broker 2 runs an older version" in read("/"), 60)
        assert "Live brokers 3" in read("/")
        brokers = read("/brokers")
        assert brokers.count("Older version") == 2 and "not respond" not in brokers
        assert "leaves out brokers 2, 3, whose version has no console" in read("/topics")
        assert "the leader of each runs an older version" in read("/topics/t/search")

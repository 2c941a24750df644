"""The console of an upgraded broker, beside brokers of a released build."""

import functools
import re
import urllib.request

from builds import BrokerOfBuild

from harness.brokers import Ottla, free_ports
from harness.cluster import Cluster
from harness.waiting import eventually


def test_an_older_broker_is_not_taken_for_a_failed_one(released):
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
        eventually(lambda: "The cluster is healthy" in read("/") and "Live brokers 3" in read("/"), 60)
        for path in ("/", "/brokers", "/topics", "/topics/t/search", "/groups"):
            assert not re.search("not respond|left out", read(path), re.IGNORECASE), path

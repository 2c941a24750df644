"""A proposal is read and approved in the browser."""

from harness.waiting import eventually
from support.actions import follow, shows, submit
from support.data import Data
from support.nodes import PATIENCE, SecuredCluster
from support.visitor import Visitor


def test_the_approved_moves_are_those_on_the_page(open_page):
    cluster = SecuredCluster({"ottla.balance.interval.ms": 1000, "ottla.balance.max.volume.percent": 100})
    with cluster, Data(cluster.bootstrap) as data, open_page(cluster.nodes[0], "admin") as page:
        for topic in "abc":
            data.write(data.create(topic, on=1), [bytes(100_000)])
        visitor = Visitor(cluster.nodes[0]).log_in()
        eventually(lambda: "It changes 2 partitions" in visitor.get("/balance?by=size").text, PATIENCE)
        page.goto("/brokers")
        follow(page, "Propose by size")
        rows = [text.split() for text in page.get_by_role("row").filter(has_text="off broker 1").all_inner_texts()]
        targets = {row[0]: [int(row[3])] for row in rows}
        assert sorted(targets.values()) == [[2], [3]]
        submit(page, "Approve")
        shows(page, "Started 2 of 2 moves")
        eventually(lambda: {name: cluster.partitions(name)[0]["ReplicaNodes"] for name in targets} == targets, PATIENCE)
        assert any("auto/balance" in str(node.audit()) for node in cluster.nodes)

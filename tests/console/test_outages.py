"""Open pages and sessions while a broker stops and returns."""

import re
import signal
import time

from playwright.sync_api import expect

from harness import queues
from harness.brokers import free_ports
from harness.cluster import Cluster
from harness.relays import RelayedCluster
from harness.waiting import eventually
from support.actions import found, shows
from support.data import Data
from support.nodes import PATIENCE, Node, SecuredCluster
from support.visitor import Visitor


def test_a_stopped_broker_is_reported_and_returns_with_the_sessions(open_page, watch):
    watch.allow_status(503)
    with SecuredCluster() as cluster, Data(cluster.bootstrap) as data, open_page(cluster.nodes[0], "admin") as page:
        first, _, last = cluster.nodes
        data.write(data.create("replicated", 3), [b"still here"])
        data.write(data.create("lonely", on=3), [b"not counted"])
        staying, leaving = Visitor(last).log_in(), Visitor(last).log_in()
        last.stop()
        assert leaving.at(first).post("/logout").status == 200
        page.goto("/brokers")
        expect(page.get_by_role("row").filter(has=page.get_by_role("link", name="Broker 3"))).to_contain_text("Fenced")
        assert "Their number is unknown" in staying.at(first).get("/topics/lonely/delete").text
        page.goto("/topics/replicated")
        assert found(page) == ["still here"]
        shows(page, "Not in sync")
        page.goto("/")
        expect(page.locator(".health.bad")).to_contain_text(re.compile("broker 3", re.IGNORECASE))
        shows(page, "is fenced")
        shows(page, "On disk\nUnknown")
        expect(page.locator(".finding a.subject").first).to_have_attribute("href", "/brokers")
        last.restart()
        expect(page.locator("#verdict")).to_contain_text("The cluster is healthy", timeout=PATIENCE * 2000)
        assert staying.is_admitted() and not leaving.is_admitted()


def test_pages_report_the_outage_of_their_own_broker_and_recover(open_page, watch):
    watch.allow_outage()
    with Node() as node, open_page(node) as page, open_page(node) as tail:
        node.ottla("topic", "create", "before")
        page.goto("/topics")
        tail.goto("/topics/before?from=live")
        shows(tail, "Live:")
        node.kill()
        page.keyboard.type("/e")
        shows(tail, "The broker does not respond")
        shows(page, "This page keeps trying")
        node.restart().ottla("topic", "create", "later")
        expect(page.locator("tbody td:first-child")).to_have_text(["before", "later"])
        expect(page.locator("#offline")).to_be_hidden()


def test_a_broker_that_is_cut_off_warns_of_outdated_pages():
    cluster = RelayedCluster(settings={"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 300})
    node = cluster.brokers[3]
    (node.console_port,) = free_ports(1)
    node.settings["ottla.console.listener"] = f"127.0.0.1:{node.console_port}"
    visitor, warning = Visitor(node), "may be outdated, because broker 3"
    with cluster, Data(cluster.bootstrap) as data:
        data.create("t", on=3)
        cluster.isolated.add(3)
        eventually(lambda: warning in str(visitor.search("t")["warnings"]), PATIENCE)
        groups = visitor.get("/groups").text
        assert warning in groups and "None found" in groups
        assert warning in visitor.get("/topics/unknown-here").text
        cluster.isolated.clear()
        eventually(lambda: "No groups yet" in visitor.get("/groups").text, PATIENCE)


def test_the_brokers_are_listed_while_one_hangs_and_without_a_quorum():
    with Cluster(settings={"broker.session.timeout.ms": 300_000}, make=Node) as cluster:
        eventually(lambda: len(cluster.voters()) == 3, PATIENCE)
        controller = cluster.brokers[cluster.controller()]
        hung, other = (node for node in cluster.brokers.values() if node is not controller)
        visitor = Visitor(controller)

        def row_of(node):
            return re.search(f"Broker {node.node_id}<.*?</tr>", visitor.get("/brokers").body)[0]

        eventually(lambda: "Permitted" in row_of(other), PATIENCE)
        hung.signal(signal.SIGSTOP)
        assert re.search("(Better|Must) wait", row_of(other))
        hung.kill()
        cluster.wait_unlisted(hung.node_id)
        other.kill()
        eventually(lambda: "Running" in row_of(controller), PATIENCE)
        assert "Fenced" in row_of(hung) and "Does not respond" in row_of(other)


def test_the_lists_say_that_they_lack_the_share_of_a_missing_coordinator():
    topics = ("offsets.topic", "transaction.state.log")
    sizes = {"num.partitions": 3, "replication.factor": 1}
    settings = {f"{topic}.{key}": size for topic in topics for key, size in sizes.items()}
    with Cluster(settings=settings, make=Node) as cluster, Data(cluster.bootstrap) as data:
        data.commit("g", data.create("t"), [0])
        data.producer("p")
        visitor = Visitor(cluster.brokers[1])
        assert "Partitions 1 Internal partitions 6 Groups 1" in visitor.get("/").text
        cluster.brokers[3].stop()
        cluster.wait_unlisted(3)
        assert re.search("Groups (Unknown|At least 1)", visitor.get("/").text)
        for items in ("groups", "transactions"):
            text = visitor.get(f"/{items}").text
            assert f"it lacks the {items} in 1 partition" in text and not re.search(f"No (open )?{items}", text)


def lag_in_list(node, path, name):
    row = re.search(f">{name}<.*?</tr>", Visitor(node).get(path, q=name).body)[0]
    return re.findall("<td[^>]*>([^<]*)</td>", row)[-1]


def test_a_lag_that_leaves_out_partitions_is_marked_in_each_list(node, data, name):
    def shown():
        lists = [lag_in_list(node, path, name) for path in ("/groups", "/topics")]
        figure = re.search("<dt>Lag</dt><dd>([^<]*)", Visitor(node).get("/groups/show", id=name).body)[1]
        printed = re.search("Lag +(.*)", node.ottla("group", "describe", name))[1]
        return {*lists, figure, printed.capitalize()}

    data.create(name, partitions=3)
    data.commit(name, name, [data.write(name, [b"read"])])
    assert shown() == {"0"}
    data.write(name, [b"left out"] * 100, partition=2)
    assert shown() == {"Unknown"}
    data.write(name, [b"unread"] * 10)
    assert shown() == {"At least 10"}
    data.commit(name, name, [1, 0, 0])
    assert shown() == {"110"}


def test_a_graph_draws_no_zero_for_an_unknown_lag(node, data, name):
    def graph(group):
        return re.search("<figure.*</figure>", Visitor(node).get("/groups/show", id=group).body, re.DOTALL)[0]

    empty, unread = data.create(f"{name}-empty"), data.create(f"{name}-unread")
    data.write(unread, [b"x"])
    data.join(name, empty, unread)
    data.join(f"{name}-later", empty)
    eventually(lambda: "with a peak of 0" in graph(f"{name}-later"), PATIENCE, 0.5)
    assert "Nothing was measured" in graph(name)


def test_the_overview_names_a_paused_queue_and_a_consumer_without_commits():
    with Node() as node, Data(node.bootstrap) as data:
        data.write(data.create("jobs"), [b"x"], timestamps=[int(time.time() * 1000) - 8_481_000])
        queues.configure(data.wire, "jobs", {"ottla.share.topics": "jobs", "ottla.share.paused": "true"})
        # An earlier release has kept the progress of redrives in such a group.
        data.commit("jobs.redrive", "jobs", [0])
        data.join("silent", "jobs")
        overview = eventually(lambda: "is paused" in (text := Visitor(node).get("/").text) and text, PATIENCE, 0.5)
        assert re.search('never committed an offset : "silent", although records have waited for up to 2 h', overview)
        assert "lagging" not in overview.lower()
        assert "Paused" in Visitor(node).get("/groups", q="jobs").text
        assert "(jobs-0) would go offline" in Visitor(node).get("/brokers").text

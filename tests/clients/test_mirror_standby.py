"""Drills, switches and failbacks between two clusters whose records, settings, offsets or ACLs differ."""

import pytest

from harness import batches
from harness import partitions as at
from harness.mirror import offset_range
from harness.queues import ACCEPT, Member
from harness.standby import BY_TIMESTAMPS, COMPACTED, FOR_EVER, OLD, PROMOTE, SWITCH, commit, write_one_key
from harness.transactions import COMMIT, Client
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("mirrors")


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"retention.ms": 3_600_000, **BY_TIMESTAMPS}, FOR_EVER),
        ({**FOR_EVER, "retention.bytes": 1, "segment.ms": 1}, {"retention.bytes": -1}),
        ({**FOR_EVER, **COMPACTED}, {"cleanup.policy": "delete"}),
    ],
    ids=["time", "size", "compaction"],
)
def test_outdated_settings_delete_nothing_from_a_copy(sides, before, after):
    east, west = sides(refresh_ms=600_000)
    east.cluster.create("t", configs=before)
    for side in (east, west):
        side.cluster.create("taken")
    west.mirror.start()
    west.wait_notice("taken is not copied")
    assert at.configure(east.cluster, "t", after) == "NONE"
    write_one_key(east.cluster, "t")
    west.mirror.wait_copied("t")
    west.wait_cleanup()
    assert west.offsets() == [0, 1, 2, 3]


def test_every_replica_of_a_copy_is_compacted(start_source, start_mirror):
    source = start_source(settings={"log.cleaner.enable": "false"})
    source.create("t", configs=COMPACTED)
    write_one_key(source, "t")
    mirror = start_mirror(source, "t", size=2, settings={"replication.factor": 2})

    def stored(broker):
        return [batch.base_offset for path in broker.segments("t") for batch in batches.parse(path.read_bytes())]

    eventually(lambda: [stored(broker) for broker in mirror.target.brokers.values()] == [[2, 3]] * 2)


def test_a_copy_frees_the_space_of_what_the_source_has_expired(sides):
    east, west = sides()
    east.cluster.create("t", configs=FOR_EVER)
    at.write(east.cluster, "t", "ab", timestamps=OLD)
    west.mirror.start().wait_copied("t")
    east("ottla topic alter t -c retention.ms=1000")
    eventually(lambda: [path.stat().st_size for path in west.cluster.brokers[1].segments("t")] == [0])


@pytest.mark.parametrize("takeover", ["switch", "align", "truncate"])
@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_former_source_keeps_the_records_that_its_standby_never_had(sides, takeover, policy):
    east, west = sides({"ottla.mirror.start": "latest"})
    east.cluster.create("t", configs={**FOR_EVER, "cleanup.policy": policy})
    at.write(east.cluster, "t", [(b"a", b"v"), (b"b", b"v")], timestamps=OLD)
    west.mirror.start().wait_copied("t")
    east("ottla produce t -k c v")
    west.mirror.wait_copied("t")
    if takeover == "switch":
        assert "t-0: only the source has the oldest records" in west(SWITCH)
    else:
        west.mirror.fail_over("t")
        if takeover == "truncate":
            east("ottla produce t -k lost v")
        east.mirror.start("t", existing=takeover)
    west("ottla produce t -k d v")
    east.mirror.wait_copied("t")
    assert (east.offsets(), west.offsets()) == ([0, 1, 2, 3], [2, 3])
    east.mirror.stop("t")
    east.mirror.start("t", existing="truncate")
    east.cluster.brokers[1].stop()
    east.cluster.brokers[1].restart()
    east.wait_notice("t-0: only this cluster has the oldest records")
    east(SWITCH)
    assert east.offsets() == [0, 1, 2, 3]


def test_only_a_trim_after_the_switch_reaches_the_former_source(sides):
    east, west = sides()
    east("ottla topic create t && ottla produce t 0 1 2 3")
    west.mirror.start().wait_copied("t")
    west("ottla mirror stop old --topics t && ottla topic trim t --before 2")
    west.mirror.start("t", existing="truncate")
    west.wait_notice("only the source has the oldest records")
    assert "offsets 0 to 1 precede the start of the copy" in west("ottla mirror verify old", status=1)
    west(SWITCH)
    east.mirror.wait_copied("t")
    assert offset_range(east.cluster, "t") == (0, 4)
    west("ottla topic trim t --before 3")
    eventually(lambda: offset_range(east.cluster, "t") == (3, 4))


def test_each_cluster_keeps_a_retention_that_is_not_copied(sides):
    own = {"topic.properties.exclude": "retention.ms"}
    east, west = sides(own)
    east.cluster.create("t", configs=FOR_EVER | BY_TIMESTAMPS)
    at.write(east.cluster, "t", "ab", timestamps=OLD)
    west.mirror.start().wait_copied("t")
    eventually(lambda: offset_range(west.cluster, "t") == (2, 2))
    assert "would replace the source's own retention.ms" in west(SWITCH, status=1)
    east.mirror.update(own)
    for step in (f"{SWITCH} && ottla produce t c", "ottla topic trim t --before 3 && ottla produce t d"):
        west(step)
        east.mirror.wait_copied("t")
    assert at.text(east.cluster, "t") == "abcd"


def test_a_failback_names_the_retention_that_it_replaces(sides):
    east, west = sides()
    east.cluster.create("t", configs={"retention.ms": 3_600_000})
    west.mirror.start().stop("t")
    east("ottla topic alter t -c retention.ms=-1")
    assert "retention.ms was -1 here, and is now the source's 3600000" in east("ottla mirror start old --topics t")


def test_a_promotion_refuses_the_topic_of_a_drill_before_it_fences(sides):
    east, west = sides()
    east("ottla topic create t drilled")
    west.mirror.start().stop("drilled")
    for option in ("", "--fence-source", "--reverse"):
        assert "stopped without a promotion: drilled" in west(f"{PROMOTE} {option}", status=1)
    east("ottla produce t 1 && ottla produce drilled 1")
    assert "not started: drilled" in west("ottla mirror start old --topics drilled", status=1)
    west(f"{PROMOTE} --accept-stopped && ottla produce t 2")


def test_a_topic_that_a_drill_deleted_is_reported(sides):
    east, west = sides()
    east("ottla topic create t drilled && ottla produce drilled 1")
    west.mirror.start().stop("drilled")
    west("ottla topic delete drilled -y")
    west.wait_notice("topic drilled was deleted here after its stop")
    assert "not promoted: drilled" in west(SWITCH)
    west.mirror.start("drilled").assert_equal("drilled")


def test_a_switch_includes_a_topic_that_is_created_during_its_drain(sides):
    east, west = sides()
    east.cluster.create("t")
    west.mirror.start()
    with Client(east.cluster.bootstrap) as client:
        producer = client.producer("open")
        producer.write("t", "v")
        with west.shell.start(SWITCH) as switch:
            west.mirror.wait_state("t", "DRAINING")
            east("ottla topic create late && ottla produce late a")
            producer.finish(COMMIT)
            assert (switch.stdout.read(), switch.wait()) == (b"old: promoted late, t\n", 0)
    west("ottla produce late b")
    east.mirror.wait_copied("late")
    assert at.text(east.cluster, "late") == "ab"


def test_a_higher_commit_on_a_standby_is_reported_if_its_group_continues_at_the_source(sides):
    east, west = sides()
    east("ottla topic create t && seq 999 | ottla produce t")
    west.mirror.start().wait_copied("t")
    offsets = iter(range(999))
    east(commit("moved", 1))
    west(f"{commit('moved', 999)} && {commit('drill', 999)}")
    [warning] = eventually(lambda: east(commit("drill", next(offsets))) and west.mirror.describe()["warnings"])
    assert 'group "drill" has committed a higher one here' in warning


def test_a_queue_continues_with_its_unfinished_records_after_each_switch(sides):
    east, west = sides()
    east.cluster.create("t")
    west.mirror.start()
    member = Member(east.cluster.bootstrap, "g", "t").start()
    east("ottla produce t a b c d")
    assert (len(member.fetch()), member.ack((0, 0, ACCEPT))) == (4, 0)
    assert "share groups have members: g" in west(SWITCH, status=1)
    member.close()
    west(SWITCH)
    assert west.shell("ottla consume t --queue g -n 2") == b"b\nc\n"
    east.mirror.wait_copied("t")
    east(SWITCH)
    assert east.shell("ottla consume t --queue g -n 1") == b"d\n"


def test_a_switch_names_the_groups_that_need_records_from_before_the_copy(sides):
    east, west = sides({"ottla.mirror.start": "latest"})
    east.cluster.create("t", configs=FOR_EVER)
    Member(east.cluster.bootstrap, "q", "t").start().close()
    at.write(east.cluster, "t", "ab", timestamps=OLD)
    east(commit("g", 1))
    west.mirror.start().wait_copied("t")
    assert "share group q has unfinished records in t-0 before offset 2" in west(SWITCH, status=1)
    east("ottla consume t --queue q -n 2")
    assert "group g has not read t-0 up to offset 2" in west(SWITCH)


def test_a_copy_has_the_segments_of_a_source_with_other_defaults(start_source, start_mirror):
    source = start_source(settings={"log.segment.bytes": 1 << 20})
    source.create("t")
    for _ in range(3):
        at.write(source, "t", [(b"k", bytes(600_000))])
    mirror = start_mirror(source, "t")
    mirror.wait_copied("t")
    assert len(mirror.target.brokers[1].segments("t")) == 3


def test_a_drill_on_the_former_source_does_not_change_the_cluster_in_use(sides):
    east, west = sides(authorizer=True)
    east(f"ottla topic create t && ottla produce t a b c && {commit('g', 1)}")
    west.mirror.start().wait_copied("t")
    west(SWITCH)
    east.mirror.wait_copied("t")
    east.mirror.stop("t")
    west.wait_notice("a copy in neither cluster")
    east(f"{commit('g', 3)} && {acl('add', 'drill')} && ottla topic create changelog")
    west.wait_notice("changelog exists only at the source")
    assert west.shell("kcat -b $OTTLA_BOOTSTRAP -G g -eq t") == b"b\nc\n"
    assert "User:drill" not in west("ottla acl list")
    west("ottla topic create changelog")


def test_a_source_that_returns_after_a_failover_is_copied_only_on_request(sides):
    east, west = sides()
    east.cluster.create("t")
    west.mirror.start().stop("t")
    east("ottla topic create late && ottla produce late a")
    west.wait_notice("late exists only at the source")
    west.mirror.start("late").assert_equal("late")


def test_switches_continue_after_a_standby_has_deleted_its_copy(sides):
    east, west = sides()
    east("ottla topic create t && ottla produce t a")
    west.mirror.start()
    for standby in (west, east):
        standby.mirror.wait_copied("t")
        standby(SWITCH)
    west("ottla topic delete t -y")
    west.mirror.wait_copied("t")
    west.mirror.stop("t")
    assert "has taken over topic t" in east(SWITCH, status=1)
    west.mirror.start("t", existing="truncate").wait_state("t", "MIRRORING")
    for standby, value in ((west, "b"), (east, "c")):
        standby.mirror.wait_copied("t")
        standby(f"{SWITCH} && ottla produce t {value}")
    west.mirror.wait_copied("t")
    assert at.text(west.cluster, "t") == "abc"


def test_a_queue_receives_a_partition_that_was_added_while_it_was_idle(sides):
    east, west = sides()
    east.cluster.create("t")
    Member(east.cluster.bootstrap, "g", "t").start().close()
    east("ottla topic alter t -p 2 && ottla produce t -p 1 job")
    west.mirror.start()
    west(SWITCH)
    assert west.shell("ottla consume t --queue g -n 1") == b"job\n"


def test_the_last_partial_switch_gives_new_topics_a_copy(sides):
    east, west = sides()
    east("ottla topic create t u")
    west.mirror.start()
    for topic, started in (("t", ["t"]), ("u", ["t", "u", ".*"])):
        west(SWITCH.replace(".*", topic))
        assert east.mirror.describe()["started"] == started
    assert "the source copies the matching topics" in west("ottla mirror start old --topics t --truncate", status=1)
    west("ottla topic create new && ottla produce new a")
    east.mirror.assert_equal("new")


def test_a_switch_refuses_late_writes_before_it_fences(sides):
    east, west = sides()
    east("ottla topic create t u")
    west.mirror.start().promote("t")
    east("ottla produce t late")
    west.wait_notice("late writes")
    assert "has received records in t after its promotion" in west(SWITCH, status=1)
    east("ottla produce u a")
    east.mirror.consent("start", topics=["t"], existing="truncate")
    west(SWITCH)


def test_a_transaction_cannot_commit_after_its_topic_has_become_a_copy(sides):
    east, west = sides()
    east.cluster.create("t")
    west.mirror.start().stop("t")
    with Client(west.cluster.bootstrap) as client:
        producer = client.producer("drill")
        producer.write("t", "discarded")
        assert 'aborted the open transaction "drill"' in west("ottla mirror start old --topics t --truncate")
        assert producer.end(COMMIT) == "PRODUCER_FENCED"


def acl(verb, user):
    return f"ottla acl {verb} --principal User:{user} --operation read --topic t"


def test_an_acl_stays_revoked_while_the_clusters_mirror_each_other(sides):
    east, west = sides(authorizer=True)
    east(f"ottla topic create t u && {acl('add', 'e')} && {acl('add', 'w')}")
    west.mirror.start()
    west(SWITCH.replace(".*", "t"))
    east(acl("remove", "e"))
    west(acl("remove", "w"))
    east.wait_notice("was removed only here")
    west(SWITCH)
    eventually(lambda: "User:" not in east("ottla acl list"))
    assert "User:w" not in west("ottla acl list")
    west(acl("remove", "e"))
    eventually(lambda: not east.mirror.describe()["warnings"])
    west(acl("add", "e"))
    eventually(lambda: "User:e" in east("ottla acl list"))


def test_a_failback_does_not_restore_an_acl_whose_revocation_the_standby_missed(sides):
    east, west = sides(authorizer=True)
    east(f"ottla topic create t && {acl('add', 'revoked')}")
    west.mirror.start().stop("t")
    east(acl("remove", "revoked"))
    east.cluster.brokers[1].stop()
    east.cluster.brokers[1].restart()
    assert "was removed only here" in east("ottla mirror start old --topics t")
    assert "User:revoked" not in east("ottla acl list")
    east(acl("add", "revoked"))
    west(acl("add", "later"))
    eventually(lambda: "User:later" in east("ottla acl list"))
    west(acl("remove", "revoked"))
    eventually(lambda: "User:revoked" not in east("ottla acl list"))


def test_the_revocation_of_an_acl_that_both_clusters_had_granted_is_reported(sides):
    east, west = sides(authorizer=True)
    east(acl("add", "both"))
    west(f"{acl('add', 'both')} && {acl('add', 'local')}")
    west.mirror.start()
    east(acl("remove", "both"))
    [warning] = eventually(lambda: west.mirror.describe()["warnings"])
    assert "User:both" in warning and "User:both" in west("ottla acl list")

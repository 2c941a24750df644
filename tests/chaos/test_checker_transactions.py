"""The checker finds each anomaly of transactions in a history made by hand, and nothing in correct ones."""

from pathlib import Path

import pytest

from checker import TRANSACTION_ANOMALIES, TransactionHistory, check
from checker.transaction_history import ABORT, COMMIT, Entry, FinalState
from story import Story


class TransactionStory(Story):
    """Transaction `a` is run by the worker `a` with the producer id `ord("a")`, and writes `a:0` and `a:1` by default."""

    def __init__(self):
        super().__init__()
        self.final = FinalState(offsets={"g": {0: -1, 1: -1}})

    def begin(self, name, reads=(), group="g", stored=(0, 1)):
        """Begins a transaction that writes one record to each of the partitions 0 and 1."""
        self.tell(name, "begin", x=name, group=group, reads=list(reads), writes=[[p, f"{name}:{p}"] for p in (0, 1)])
        for partition in stored:
            self.append(partition, name, f"{name}:{partition}")
        return self

    def append(self, partition, name, content):
        entries = self.final.entries[partition]
        entries.append(Entry(len(entries), ord(name), content))
        return self

    def end(self, name, ops=("commit", "committed"), markers=(COMMIT, COMMIT)):
        for op in ops:
            self.tell(name, op, x=name)
        for partition, marker in enumerate(markers):
            self.append(partition, name, marker)
        return self

    def abort(self, name):
        return self.end(name, ["abort"], [ABORT, ABORT])

    def final_offset(self, offset, group="g", p=0):
        self.final.offsets.setdefault(group, {})[p] = offset
        return self

    def anomalies(self):
        return {finding.anomaly for finding in check(TransactionHistory(self.events, self.final), TRANSACTION_ANOMALIES)}


A, B, C = (0, "a:0"), (2, "b:0"), (4, "c:0")


@pytest.fixture
def story():
    """Partition 0 has the committed record `A`, the aborted record `B` and the committed record `C`."""
    return TransactionStory().begin("a").end("a").begin("b").abort("b").begin("c").end("c")


def read_everything(story, *rows):
    return story.reader().poll(*rows).poll((0, "a:1"), (4, "c:1"), p=1)


def test_a_correct_history_has_no_findings(story):
    read_everything(story, A, C).begin("d", [(0, *A)]).abort("d").offsets({"0": -1})
    story.final.states = {"a": "CompleteCommit", "b": "CompleteAbort", "e": "Empty"}
    story.final.last_stable_offsets = {0: 8, 1: 8}
    assert not story.anomalies()


def test_interleaved_writes_are_allowed():
    story = TransactionStory().begin("a", stored=[0]).begin("b").append(1, "a", "a:1").end("b").end("a")
    assert not story.anomalies()


def test_a_marker_ends_the_transaction_of_its_own_producer_only():
    story = TransactionStory().begin("a").begin("b").abort("b").end("a")
    assert not story.reader().poll((0, "a:0")).poll((0, "a:1"), p=1).anomalies()


def test_a_repeated_marker_is_allowed(story):
    assert not story.end("c", ops=[]).anomalies()


@pytest.mark.parametrize(("marker", "offset"), [(COMMIT, 1), (ABORT, -1)])
def test_a_commit_without_a_response_may_have_either_outcome(story, marker, offset):
    story.begin("d", [(0, *A)]).end("d", ["commit"], [marker, marker]).final_offset(offset)
    assert not story.anomalies()


def test_a_killed_worker_may_leave_some_aborted_records(story):
    assert not story.begin("d", stored=[0]).end("d", [], [ABORT]).anomalies()


def test_a_reader_must_not_receive_an_aborted_record(story):
    assert read_everything(story, A, B, C).anomalies() == {"aborted read"}


def test_a_worker_must_not_receive_an_aborted_record_even_if_it_aborts(story):
    assert story.begin("d", [(0, *B)]).abort("d").anomalies() == {"aborted read"}


def test_a_record_must_not_be_read_before_its_commit_is_requested():
    story = TransactionStory().begin("a").reader().poll(A).end("a").poll((0, "a:1"), p=1)
    assert story.anomalies() == {"premature read"}


def test_a_record_may_be_read_before_its_commit_is_acknowledged():
    story = TransactionStory().begin("a").end("a", ["commit"]).reader().poll(A).poll((0, "a:1"), p=1)
    assert not story.end("a", ["committed"], []).anomalies()


@pytest.mark.parametrize("ops", [["abort"], []])
def test_a_transaction_must_not_commit_unless_requested(story, ops):
    assert story.begin("d").end("d", ops).anomalies() == {"aborted write"}


@pytest.mark.parametrize("ops", [["commit", "committed"], ["commit"]])
def test_different_markers_tear_a_transaction(story, ops):
    assert story.begin("d").end("d", ops, [COMMIT, ABORT]).anomalies() == {"torn transaction"}


def test_a_missing_record_tears_a_transaction(story):
    assert story.begin("d", stored=[0]).end("d").anomalies() == {"torn transaction"}


def test_an_acknowledged_commit_must_not_be_aborted(story):
    assert story.begin("d").end("d", markers=[ABORT, ABORT]).anomalies() == {"lost transaction"}


def test_a_record_must_not_be_committed_twice(story):
    assert story.begin("d", stored=[0, 0, 1]).end("d").anomalies() == {"duplicate"}


def test_the_records_of_a_worker_keep_their_order():
    story = TransactionStory().tell("a", "begin", x="a", group="g", reads=[], writes=[[0, "a:0"], [0, "a:1"]])
    assert story.append(0, "a", "a:1").append(0, "a", "a:0").end("a").anomalies() == {"reordered"}


def test_transactions_must_not_read_each_other():
    story = TransactionStory().begin("a", [(1, 1, "b:1")], "g").begin("b", [(0, *A)], "h").end("a").end("b")
    assert "circular information flow" in story.anomalies()


def test_a_transaction_must_not_read_itself():
    assert "circular information flow" in TransactionStory().begin("a", [(0, *A)]).end("a").anomalies()


def test_a_chain_of_reads_is_no_cycle(story):
    story.begin("d", [(0, *A), (0, *C)]).end("d").begin("e", [(0, 6, "d:0")]).end("e").final_offset(7)
    assert not story.anomalies()


def test_a_group_must_not_process_a_record_twice(story):
    story.begin("d", [(0, *A)]).end("d", ["commit"]).begin("e", [(0, *A)]).end("e").final_offset(1)
    assert story.anomalies() == {"processed twice"}


def test_a_record_is_processed_again_after_an_abort_and_by_each_group(story):
    story.begin("d", [(0, *A)]).abort("d").begin("e", [(0, *A)]).end("e").final_offset(1)
    assert not story.begin("f", [(0, *A)], "h").end("f").final_offset(1, "h").anomalies()


@pytest.mark.parametrize(("offset", "found"), [(0, {"offsets behind output"}), (1, set()), (4, set()), (5, {"offsets ahead of output"})])
def test_the_final_offset_lies_between_the_last_processed_record_and_the_next(story, offset, found):
    assert story.begin("d", [(0, *A)]).end("d").final_offset(offset).anomalies() == found


def test_a_worker_must_not_skip_a_record(story):
    assert story.begin("d", [(0, *C)]).end("d").final_offset(5).anomalies() == {"offsets ahead of output"}


def test_the_offsets_of_an_aborted_transaction_must_not_be_visible_even_temporarily(story):
    story.begin("d", [(0, *A)]).abort("d").offsets({"0": 1}).begin("e", [(0, *A)]).end("e").final_offset(1)
    assert story.anomalies() == {"offsets ahead of output"}


def test_offsets_may_be_visible_before_the_commit_is_acknowledged(story):
    story.begin("d", [(0, *A)]).end("d", ["commit"]).offsets({"0": 1}).end("d", ["committed"], []).final_offset(1)
    assert not story.anomalies()


def test_a_reader_must_not_go_back(story):
    assert read_everything(story, A, C, C).anomalies() == {"non-monotonic poll"}


def test_a_reader_must_not_skip_a_committed_record(story):
    story.begin("d").end("d").reader().poll(A, (6, "d:0")).tell("r", "killed")
    assert story.anomalies() == {"skipped poll"}


def test_a_reader_must_reach_the_end_unless_it_is_killed(story):
    assert read_everything(story, A).anomalies() == {"unseen"}
    assert not story.tell("r", "killed").anomalies()


def test_a_record_without_a_marker_hangs(story):
    assert story.append(0, "b", "b:0").anomalies() == {"hanging transaction"}


def test_a_last_stable_offset_below_the_end_hangs(story):
    story.final.last_stable_offsets[0] = 5
    assert story.anomalies() == {"hanging transaction"}


def test_an_unstable_offset_hangs(story):
    assert story.final_offset(None).anomalies() == {"hanging transaction"}


@pytest.mark.parametrize("state", ["Ongoing", "PrepareCommit", "PrepareAbort"])
def test_a_transaction_that_its_coordinator_has_not_completed_hangs(story, state):
    story.final.states["c"] = state
    assert story.anomalies() == {"hanging transaction"}


def test_each_anomaly_is_found_by_a_test_here():
    text = Path(__file__).read_text(encoding="utf-8")
    assert not [name for name in TRANSACTION_ANOMALIES if f'"{name}"' not in text]

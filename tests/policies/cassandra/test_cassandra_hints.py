"""Hinted handoff: when hints reach files, when files are sent, and what becomes of one that is not
acknowledged."""

from support.cassandra_hint_node import MockHintNode, S

from capray.policies.cassandra.hints import PAGE_BYTES
from capray.policies.cassandra.messages import HintMessage
from capray.policies.cassandra.settings import CassandraSettings


def test_a_hint_is_sent_only_after_a_flush_and_two_dispatch_triggers() -> None:
    node = MockHintNode()
    node.now = 1 * S
    node.write()
    assert node.timers == {("flush",): 10 * S}
    node.until(14_999_999)
    assert not node.sent and [r[0] for r in node.journal] == ["hint"]
    node.until(15 * S)  # the trigger closes the file
    assert not node.sent and node.journal[-1] == ("hints-closed",)
    node.until(25 * S)
    assert [m.key for m in node.sent] == ["k0"]
    node.acknowledge()
    assert node.journal[-1][0] == "hints-sent" and not node.hints.stores[1].files
    node.until(60 * S)
    assert not node.sent and not node.timers


def test_an_unacknowledged_hint_page_is_resent_at_the_next_dispatch_trigger() -> None:
    node = MockHintNode()
    node.write()
    node.until(26_999_999)
    assert len(node.sent) == 1 and node.hints.stores[1].dispatch is not None
    node.until(27 * S)
    assert node.hints.stores[1].dispatch is None
    late = node.sent.pop()
    node.hints.acknowledged(1, late.page, late.index)  # too late: the dispatch is over
    assert node.hints.stores[1].files
    node.until(35 * S)
    assert len(node.sent) == 1
    node.acknowledge()
    assert not node.hints.stores[1].files


def test_a_partially_sent_hint_file_resumes_from_the_failed_page() -> None:
    node = MockHintNode(hinted_handoff_throttle_bytes=0)
    page = PAGE_BYTES // HintMessage.size
    node.write(page + 3)
    node.until(25 * S)
    assert len(node.sent) == page
    node.acknowledge()
    assert [m.index for m in node.sent] == [page, page + 1, page + 2]
    node.until(30 * S)
    node.sent.clear()
    node.until(35 * S)
    assert [m.index for m in node.sent] == [page, page + 1, page + 2]


def test_hints_acknowledged_out_of_order_are_not_resent() -> None:
    """HintsDispatcher: a page is done when each of its hints was answered, in whatever order."""
    node = MockHintNode()
    node.write(5)
    node.until(25 * S)
    node.sent.sort(key=lambda message: (message.index != 4, message.index))  # 4, 0, 1, 2, 3
    node.acknowledge()
    assert not node.sent and not node.hints.stores[1].files


def test_hints_go_to_two_targets_at_a_time() -> None:
    """cassandra.yaml, max_hints_delivery_threads: "Number of threads with which to deliver hints";
    2."""
    node = MockHintNode()
    node.nodes = 6
    node.alive += [True] * 3
    for target in (5, 3, 4):
        node.hints.write(target, f"k{target}", (1, "v", 0))
    node.until(25 * S)
    assert [message.key for message in node.sent] == ["k3", "k4"]
    node.hints.acknowledged(4, node.sent[1].page, 0)
    assert [message.key for message in node.sent[2:]] == ["k5"]
    node.until(27 * S)  # 3 has not answered within the write time-out: its thread is free, too
    assert node.hints.stores[3].dispatch is None


def test_hints_are_not_sent_to_a_peer_that_is_down() -> None:
    node = MockHintNode()
    node.write()
    node.alive[1] = False
    node.until(100 * S)
    assert not node.sent and ("trigger",) in node.timers
    node.alive[1] = True
    node.until(106 * S)
    assert not node.sent  # this trigger closed the file
    node.until(116 * S)
    assert len(node.sent) == 1


def test_the_hinted_handoff_throttle_is_divided_among_the_other_nodes() -> None:
    """64 KiB pages at 64 KiB/s over two other nodes: two seconds a page."""
    node = MockHintNode(hinted_handoff_throttle_bytes=65_536)
    page = PAGE_BYTES // HintMessage.size
    node.write(2 * page)
    node.until(25 * S)
    node.acknowledge()
    assert not node.sent
    node.until(26_900_000)
    assert not node.sent
    node.until(27_100_000)
    assert len(node.sent) == page


def test_the_hint_window_counts_from_peer_downtime_and_from_the_oldest_hint_file() -> None:
    """HintsStore.findOldestHintTimestamp: the timestamp of the first file to send, else of the one
    being written, which is when it was opened; what is in the buffer has none."""
    node = MockHintNode(max_hint_window_us=100 * S)
    assert node.hints.should_hint(1)
    node.down = 101 * S
    assert not node.hints.should_hint(1)
    node.down = 0
    node.alive[1] = False
    node.write()  # flushed at 10 s
    node.until(110 * S)
    assert node.hints.should_hint(1)
    node.until(110 * S + 1)
    assert not node.hints.should_hint(1)
    again = MockHintNode(max_hint_window_us=100 * S)
    again.hints.recover(node.journal)
    for now, allowed in ((110 * S, True), (110 * S + 1, False)):
        again.now = now
        assert again.hints.should_hint(1) == allowed
    node.settings = CassandraSettings(max_hint_window_us=100 * S, hint_window_persistent=False)
    assert node.hints.should_hint(1)


def test_a_hint_file_in_dispatch_counts_towards_the_hint_window_only_after_failing() -> None:
    """HintsDispatchExecutor polls a file from the store's queue, and offers it first again where
    its dispatch failed."""
    node = MockHintNode(max_hint_window_us=14 * S)
    node.write()
    node.until(25 * S)  # flushed at 10 s, closed at 15 s, sent at 25 s
    assert node.sent and node.hints.should_hint(1)
    node.until(28 * S)
    assert not node.hints.should_hint(1)


def test_a_restart_recovers_only_undelivered_hint_files() -> None:
    node = MockHintNode()
    node.write()
    node.until(25 * S)
    node.acknowledge()
    node.write(2)
    node.until(35 * S)
    again = MockHintNode()
    again.now = 36 * S
    again.hints.recover(node.journal)
    assert [len(hints) for _, hints in again.hints.stores[1].files] == [2]
    again.until(45 * S)
    assert len(again.sent) == 2

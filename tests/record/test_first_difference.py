"""Two records of one trial are compared, and their first difference is named."""

import copy

import msgspec
import pytest
from support.contention import contended

from capray import simulate
from capray.record.first_difference import describe_first_record_difference


@pytest.fixture
def records():
    record = simulate(contended({"policy": "abd", "nodes": 3, "duration": "1s"}), seed=1)
    return record, copy.deepcopy(record)


def describe(left, right):
    return describe_first_record_difference(left, right, "here", "there")


def test_records_that_differ_only_in_their_trace_or_encoding_have_no_difference(records):
    left, right = records
    left.history[0].result = (1, float("nan"))
    right.history[0].result = [1, float("nan")]
    right.trace = ["only displayed"]
    assert describe(left, right) == ""


def test_the_earliest_operation_that_differs_is_named_with_both_outcomes(records):
    left, right = records
    reads = sorted((op for op in right.history if op.f == "read"), key=lambda op: op.invoke)
    first = reads[1]
    result = first.result
    for read in reads[1:]:
        read.result = "other"
        read.complete += 1
    right.history.reverse()
    assert describe(left, right) == (
        f"the first operation that differs is the read of {first.key!r} on node {first.node} at "
        f"{first.invoke / 1e6:.6f} s, whose `result` is {result!r} here, but 'other' there"
    )


def test_an_operation_that_one_record_lacks_is_named(records):
    left, right = records
    right.history.sort(key=lambda op: op.invoke)
    right.history.pop()
    assert describe(left, right).endswith("which exists only here")
    assert describe(right, left).endswith("which exists only there")


def test_with_equal_operations_the_first_other_difference_is_named(records):
    left, right = records
    right.counters["messages"] = -1
    assert f"`counters['messages']` is {left.counters['messages']} here, but -1" in describe(
        *records
    )
    right.versions[2] = msgspec.structs.replace(right.versions[2], kind="late")
    assert describe(left, right) == (
        "all operations are equal, and the record's `versions[2].kind` is 'apply' here, but 'late' "
        "there"
    )

"""The metrics of random trials agree with an oracle that shares no code with capray."""

import pytest
from support import metrics_oracle as oracle


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("seed", range(20_000, 20_000 + len(oracle.CONFIGS)))
def test_the_metrics_follow_their_definitions(seed):
    for kind, raw, record, row, lost, checks in oracle.trials(seed):
        assert all(holds for [holds] in checks.values())
        for column, expected in oracle.availabilities(record).items():
            assert row.get(column) == pytest.approx(expected), column
        assert not oracle.missed_leaders(raw, record)
        if kind != "remote":
            assert row["recovery_first_write"] == oracle.write_recovery(record)
        for fault in record["faults"]:
            if "zone" in fault["shape"] or "random" in fault["shape"]:
                assert oracle.has_promised_shape(record, fault)
        if raw["policy"] != "kafka" and row["stale_by"] == "order":
            assert (row["stale_reads_ordered"] or 0) == oracle.stale_reads(record, by_order=True)
        if raw["policy"] != "kafka" and kind == "remote":
            assert (row["lost_writes"] or 0) >= oracle.lost_at_least(record["history"])
        if lost is not None:
            assert row["lost_writes"] == len(lost)
            proven_us, possible_us = oracle.outage(record, lost)
            assert row["write_outage"] == possible_us
            if row["outage_lower_bound_write"] or (proven_us or 0) > oracle.S:
                assert row["outage_lower_bound_write"] == max(proven_us, 1)
            if row["write_outage"] and oracle.is_undisturbed(record, lost):
                assert row["outage_unresolved_write"]
                assert row["outage_lower_bound_write"] == 0
            least, most = (max(us, bool(lost)) for us in oracle.rpo_bounds(record["history"], lost))
            assert least <= row["lost_write_time"] <= most
            if lost and raw["policy"] not in (*oracle.LEADERLESS, "kafka"):
                possible_us = oracle.longest_possible_rpo(record, lost)
                assert row["loss_upper_bound"] >= possible_us
                if len(record["faults"]) == 1:  # Another may strike a leader that gets no write.
                    assert row["loss_upper_bound"] == possible_us

"""The fields of an operation, and what others call them."""

from __future__ import annotations

from collections.abc import Mapping

FIELDS = ("process", "f", "key", "value", "result", "invoke", "complete", "type")
EXTRAS = ("node", "intended", "deadline", "error", "final", "session", "ts")
OWN = frozenset((*FIELDS, *EXTRAS, "time", "at", "final?"))
OTHER = "other"  # in --columns: what is no field of ours
TOLD = (*FIELDS, "time", "duration", "transaction", *EXTRAS, OTHER)  # what --columns takes
OPERATIONS = "(operations)"  # a column such as `type` that turned out to hold those
# The usual names of each field, the likeliest first.
USUAL: Mapping[str, str] = {
    "process": "client clientid processid worker workerid thread threadid proc pid caller who"
    " clientname user connection tid goroutine",
    "f": "op operation function func fn method action command cmd opname operationname"
    f" statement stmt {OPERATIONS}",
    "key": "object obj item register variable keyname objectid itemid",
    "value": "val argument arg args input written",
    "result": "output answer response returnvalue returned reply ret read",
    "invoke": "start begin call invoked invocation started began starttime begintime calltime"
    " invoketime invocationtime startedat starttimestamp startts tstart sent sentat issuedat",
    "complete": "end finish return completed completion ended finished done endtime finishtime"
    " returntime completetime completiontime endedat finishedat stop endtimestamp endts tend"
    " received receivedat",
    "duration": "elapsed elapsedtime latency took timetaken responsetime",
    "type": "event status outcome state kind eventtype phase success ok succeeded successful acked"
    " acknowledged committed code statuscode httpstatus httpcode responsecode returncode resultcode"
    " exitcode rc iscommitted aborted isaborted rolledback",
    "transaction": "txn tx trx xact txnid txid trxid xid xactid transactionid txnno txnnumber",
    "time": "timestamp datetime date at ts t when clock",
    "node": "server host replica",
    "error": "err reason errormessage errmsg",
}

# of a compare-and-set whose values stand in two columns
OLD = ("old", "oldvalue", "expected", "expect", "expectedvalue", "compare", "prev", "from")
NEW = ("new", "newvalue", "desired", "next", "to")
LOG_LEVELS = frozenset(("level", "loglevel", "lvl", "levelname", "severity", "priority"))
OUTCOME_COLUMNS = frozenset(("type", *USUAL["type"].split()))
ENDS = frozenset(USUAL["complete"].split())
ERRORS = frozenset(("error", *USUAL["error"].split(), "exception", "failure", "failed", "timedout"))
ANSWERS = frozenset(("result", *USUAL["result"].split()))
CLOCKS = frozenset(("start", "end", "begin", "finish", "time", *USUAL["time"].split()))
TIMES = frozenset(
    one
    for field in ("invoke", "complete", "duration", "time")
    for one in (field, *USUAL[field].split())
)

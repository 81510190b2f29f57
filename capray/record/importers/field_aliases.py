"""List the fields of an operation, and the column names that other tools use for them.

The aliases are in lower case without punctuation, which is how `column_mapping.py` compares names.
"""

from collections.abc import Mapping

FIELDS = ("process", "f", "key", "value", "result", "invoke", "complete", "type")
EXTRAS = ("node", "intended", "deadline", "error", "final", "session", "ts")
OWN = frozenset((*FIELDS, *EXTRAS, "time", "at", "final?"))
OTHER = "other"  # In --columns, this marks a column to ignore.
MAPPABLE_FIELDS = (
    *FIELDS,
    "time",
    "duration",
    "transaction",
    *EXTRAS,
    OTHER,
)  # fields in --columns
OPERATIONS = "(operations)"  # the alias of a column such as `type` that holds operation names
# The aliases of each field, with the most likely alias first.
USUAL: Mapping[str, tuple[str, ...]] = {
    "process": (
        "client", "clientid", "processid", "worker", "workerid", "thread", "threadid", "proc",
        "pid", "caller", "who", "clientname", "user", "connection", "tid", "goroutine",
    ),
    "f": (
        "op", "operation", "function", "func", "fn", "method", "action", "command", "cmd", "opname",
        "operationname", "statement", "stmt", OPERATIONS,
    ),
    "key": ("object", "obj", "item", "register", "variable", "keyname", "objectid", "itemid"),
    "value": ("val", "argument", "arg", "args", "input", "written"),
    "result": ("output", "answer", "response", "returnvalue", "returned", "reply", "ret", "read"),
    "invoke": (
        "start", "begin", "call", "invoked", "invocation", "started", "began", "starttime",
        "begintime", "calltime", "invoketime", "invocationtime", "startedat", "starttimestamp",
        "startts", "tstart", "sent", "sentat", "issuedat",
    ),
    "complete": (
        "end", "finish", "return", "completed", "completion", "ended", "finished", "done",
        "endtime", "finishtime", "returntime", "completetime", "completiontime", "endedat",
        "finishedat", "stop", "endtimestamp", "endts", "tend", "received", "receivedat",
    ),
    "duration": ("elapsed", "elapsedtime", "latency", "took", "timetaken", "responsetime"),
    "type": (
        "event", "status", "outcome", "state", "kind", "eventtype", "phase", "success", "ok",
        "succeeded", "successful", "acked", "acknowledged", "committed", "code", "statuscode",
        "httpstatus", "httpcode", "responsecode", "returncode", "resultcode", "exitcode", "rc",
        "iscommitted", "aborted", "isaborted", "rolledback",
    ),
    "transaction": (
        "txn", "tx", "trx", "xact", "txnid", "txid", "trxid", "xid", "xactid", "transactionid",
        "txnno", "txnnumber",
    ),
    "time": ("timestamp", "datetime", "date", "at", "ts", "t", "when", "clock"),
    "node": ("server", "host", "replica"),
    "error": ("err", "reason", "errormessage", "errmsg"),
}  # fmt: skip

# The names of the columns that hold the old and the new value of a compare-and-set.
OLD = ("old", "oldvalue", "expected", "expect", "expectedvalue", "compare", "prev", "from")
NEW = ("new", "newvalue", "desired", "next", "to")
LOG_LEVELS = frozenset(("level", "loglevel", "lvl", "levelname", "severity", "priority"))
OUTCOME_COLUMNS = frozenset(("type", *USUAL["type"]))
ENDS = frozenset(USUAL["complete"])
ERRORS = frozenset(("error", *USUAL["error"], "exception", "failure", "failed", "timedout"))
ANSWERS = frozenset(("result", *USUAL["result"]))
CLOCKS = frozenset(("start", "end", "begin", "finish", "time", *USUAL["time"]))
TIMES = frozenset(
    alias
    for field in ("invoke", "complete", "duration", "time")
    for alias in (field, *USUAL[field])
)

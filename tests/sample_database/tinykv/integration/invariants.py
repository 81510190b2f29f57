from capray.replica import Invariant


class LogIsPrefix(Invariant):
    name = "log-is-a-prefix"

    @staticmethod
    def watch(replica):
        return len(replica.log)

    def check_state(self, replica, before, now):
        primary = self.replicas[0]
        if primary is None or replica.log == primary.log[:now]:
            return ""
        return f"node {replica.node} has an entry that the primary lacks"


INVARIANTS = (LogIsPrefix,)

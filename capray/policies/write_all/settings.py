"""Settings of the `write-all` policy."""

from typing import Annotated

from msgspec import Meta

from capray.replica import Settings

Time = Annotated[int, Meta(ge=1)]  # microseconds


class WriteAllSettings(Settings, frozen=True):
    """The timeouts of two-phase commit.

    prepare_timeout: How long the coordinator waits for every node's vote before it rejects the
        write. The default of 500 ms is chosen for capray as half of the clients' 1 s timeout.
    confirm_timeout: How long the coordinator waits for every node to acknowledge a commit. After
        that, the client learns only that the outcome is unknown. The default of 400 ms is chosen
        for capray to fit into the clients' 1 s timeout.
    inquiry_interval: How often a participant in doubt asks for the decision, and how often a
        coordinator repeats an unacknowledged commit. The default of 1 s is chosen for capray.
    retry: The pause before a write that lost a lock conflict tries again. The pause doubles with
        each attempt, up to 16 times this value. The default of 5 ms is chosen for capray as about
        the duration of one commit.
    """

    prepare_timeout_us: Time = 500_000
    confirm_timeout_us: Time = 400_000
    inquiry_interval_us: Time = 1_000_000
    retry_us: Time = 5_000

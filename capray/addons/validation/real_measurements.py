"""The one file format in which the studies store their measurements of real servers.

A file has the tables `metrics`, `sources` and `causes`, and a list of `measurements`. The classes
here define the fields, and `real_comparison.py` compares the values with simulated trials:

    [metrics]
    lost = { title = "lost acknowledged writes", is_loss = true }

    [sources.ours]
    database = "Kafka"
    server = "Kafka 4.1.1"
    method = "Each host was a network namespace, and a producer wrote every 200 ms."
    precision = { lost = 1 }

    [[measurements]]
    name = "leader cut off, 10 s"
    source = "ours"
    digests = ["8c1f0d6a52e94b7fa3d0c47e19b26f58"]
    scenario = { event = "leader_10", setting = "acks1" }
    values.lost = { median = 109, least = 102, most = 124 }

A precision follows from the method, and a comment in the file derives it. Never raise a precision
to make a value agree. Give the value a `cause` instead, if the cause is known.

A digest is the column `scenario` of a trial that repeats the measurement. Replace it only if the new
scenario still describes the real runs.
"""

import tomllib
from importlib.resources import files
from typing import Annotated, Any

import msgspec

Precision = Annotated[float, msgspec.Meta(ge=0)]


class Metric(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A quantity that was measured on real servers, and that a study computes for its trials.

    Attributes:
        title: The name for readers, with the unit.
        is_loss: Whether zero differs from every other value, as it does for lost writes.
        is_event: Whether the metric times an event, so that a trial without a value means that the
            event never happened. For other metrics, such a trial's value is unknown.
        is_judged: False for a value that is only shown, because the models omit what determines it.
    """

    title: str
    is_loss: bool = False
    is_event: bool = False
    is_judged: bool = True


class Source(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A series of runs that share a server version and a method, with each metric's precision.

    `is_published` marks runs that other people made and published. All other runs are our own.
    """

    database: str
    server: str
    method: str
    precision: dict[str, Precision]
    is_published: bool = False


class RealValue(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One metric of one scenario, summarized over the real runs.

    Attributes:
        median: The median, or `inf` if the timed event never happened.
        least: The minimum, if it is known and the runs differ.
        most: The maximum, likewise.
        precision: A replacement for the source's precision, if the precision depends on the scenario.
        cause: The key in `causes` that explains why the value differs from the simulation.
    """

    median: float
    least: float | None = None
    most: float | None = None
    precision: Precision | None = None
    cause: str = ""

    @property
    def spread(self) -> tuple[float, float, float]:
        """The median, the minimum and the maximum. The median replaces an end that is not stored."""
        least, most = (self.median if end is None else end for end in (self.least, self.most))
        return self.median, least, most


class Measurement(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The values that one source measured in one scenario.

    Attributes:
        name: The unique name, from which the study derives the label of the simulated trials.
        source: The key in `sources`.
        scenario: The parameters from which the study builds the scenario.
        values: The values by their key in `metrics`.
        title: A description for readers, if the name is not one.
        runs: The number of real runs, if the source's method does not give it.
        digests: The digests of the simulated scenarios that repeat the measurement. Trials of any
            other scenario are not compared with it.
    """

    name: str
    source: str
    scenario: dict[str, Any]
    values: dict[str, RealValue]
    title: str = ""
    runs: int | None = None
    digests: tuple[str, ...] = ()

    @property
    def medians(self) -> dict[str, float]:
        """The median of each metric."""
        return {metric: value.median for metric, value in self.values.items()}

    @property
    def spreads(self) -> dict[str, tuple[float, float, float]]:
        """The median, minimum and maximum of each metric."""
        return {metric: value.spread for metric, value in self.values.items()}


class MeasurementFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The contents of one file of measurements."""

    metrics: dict[str, Metric]
    sources: dict[str, Source]
    measurements: tuple[Measurement, ...]
    causes: dict[str, str] = {}

    def __post_init__(self) -> None:
        """Reject a repeated name and a reference to something that the file does not define."""
        for measurement in self.measurements:
            name, source = measurement.name, self.sources.get(measurement.source)
            if self.named(name) is not measurement:
                raise ValueError(f"two measurements have the name {name!r}")
            if source is None:
                raise ValueError(f"{name!r} has the unknown source {measurement.source!r}")
            for metric, value in measurement.values.items():
                if metric not in self.metrics:
                    raise ValueError(f"{name!r} has the unknown metric {metric!r}")
                if value.precision is None and metric not in source.precision:
                    raise ValueError(f"{name!r} has no precision for {metric!r}")
                if value.cause and value.cause not in self.causes:
                    raise ValueError(f"{name!r} has the unknown cause {value.cause!r}")

    @property
    def titles(self) -> dict[str, str]:
        """The name for readers of each metric."""
        return {key: metric.title for key, metric in self.metrics.items()}

    def named(self, name: str) -> Measurement:
        """Return the measurement called `name`. Raise KeyError if there is none."""
        for measurement in self.measurements:
            if measurement.name == name:
                return measurement
        raise KeyError(name)

    def precision_of(self, measurement: Measurement, metric: str) -> float:
        """Return how far a measured value may be from the truth, in the metric's unit."""
        own = measurement.values[metric].precision
        return self.sources[measurement.source].precision[metric] if own is None else own


def parse_measurements(text: str) -> MeasurementFile:
    """Parse the TOML text of a file of measurements. Raise ValueError if the text is invalid."""
    try:
        return msgspec.convert(tomllib.loads(text), MeasurementFile)
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None


def load_measurements(package: str, name: str = "measurements.toml") -> MeasurementFile:
    """Read a file of measurements that is installed with `package`."""
    return parse_measurements(files(package).joinpath(name).read_text(encoding="utf-8"))

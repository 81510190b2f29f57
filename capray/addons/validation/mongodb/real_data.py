"""The faults and clients with which real MongoDB replica sets were measured.

measurements.toml has the measured values, the sources and the known causes of differences.
"""

from typing import Any, NamedTuple

from capray.addons.validation.real_measurements import Measurement, load_measurements

AT_S = 10  # The start of the fault.
MEASUREMENTS = load_measurements("capray.addons.validation.mongodb")
MEASURES = MEASUREMENTS.titles


class MeasurementSource(NamedTuple):
    """A source of measurements, with its client's write rate and settings."""

    description: str
    rate: float
    client: dict[str, Any]


def _describe_source(key: str, heading: str, rate: float, **client: Any) -> MeasurementSource:
    source = MEASUREMENTS.sources[key]
    summary = f"{heading} ({source.server}): {source.method.removesuffix('.')}"
    return MeasurementSource(summary, rate, client)


NODE = {"connect_timeout": "30s"}  # The default of the Node.js driver.
SOURCES = {
    "ours": _describe_source("ours", "Runs made for capray", 9.6),
    "real-rock": _describe_source("real-rock", "Runs by real-rock", 10),
    "mongodb-poc": _describe_source("mongodb-poc", "Runs by ephico2real2", 2, **NODE),
    "course": _describe_source("course", "Runs from a course", 50, **NODE),
}
FAULTS: dict[str, tuple[str, dict[str, Any]]] = {
    "killed": ("primary killed", {"kind": "crash-process", "nodes": [0]}),
    "frozen": ("primary stands still", {"kind": "pause", "nodes": [0]}),
    "cut": ("primary cut off from the other members", {"shape": "isolate", "nodes": [0]}),
    "gone": ("primary reached by nobody", {"shape": "unplug", "nodes": [0]}),
    "two": ("primary and another of five cut off", {"shape": "0,1|2,3,4"}),
    "asked": ("rs.stepDown()", {}),
}


class RealMeasurement(NamedTuple):
    """The values that one source measured for one MongoDB fault and configuration."""

    source: str
    fault: str
    lasts_s: float
    typed: (
        str  # The settings, as space-separated `name=value`. A client's setting has a leading dot.
    )
    measured: dict[str, float]

    @property
    def description(self) -> str:
        """A description of the fault and the settings, which is part of the trials' label."""
        lasts = f" for {self.lasts_s:g} s" if self.lasts_s else ""
        typed = self.typed.replace(" .", " ").removeprefix(".").replace(" ", ", ")
        return FAULTS[self.fault][0] + lasts + (f"; {typed}" if typed else "")

    @property
    def name(self) -> str:
        return f"{self.source}: {self.description}"

    def settings(self, of_client: bool) -> dict[str, Any]:
        pairs = [pair.split("=") for pair in self.typed.split()]
        return {name.lstrip("."): value for name, value in pairs if (name[0] == ".") == of_client}


def _read_scenario(measurement: Measurement) -> RealMeasurement:
    real = RealMeasurement(measurement.source, **measurement.scenario, measured=measurement.medians)
    return real._replace(
        lasts_s=float(real.lasts_s)
    )  # The sweep's durations are written as `21.0s`.


REAL = tuple(map(_read_scenario, MEASUREMENTS.measurements))

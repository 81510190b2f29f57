"""The procedure that all products share: start, write, follow the advice, and ask the servers."""

import asyncio
import os
import re
import subprocess
import time
from abc import ABC, abstractmethod
from importlib import import_module
from typing import ClassVar, NamedTuple

from capray.addons.configs.advice.checked_lines import checked_lines
from capray.addons.configs.advice.instructions import explain_change
from capray.addons.configs.advice.placed_lines import place_changes
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.entries import Place
from capray.addons.real_servers.database import address_of
from capray.addons.real_servers.requirements import find_server, server_environment
from capray.addons.real_servers.server_processes import AS_NOBODY, ServerProcesses
from capray.scenario.scenario import from_dict
from support.real_servers import SERVER_PATH

HOST = address_of(0)
DATA = [f"value{number:02}" for number in range(20)]
PATIENCE_S = 600  # Nothing here measures time, so a busy machine may be slow.
RUNNING = Place("output", "running")


class Round(NamedTuple):
    """Settings that change together.

    Attributes:
        table: One line for each setting, with `setting=value`, the server's name for it, and the
            value that the server must then report.
        place: Where capray has read the old values, or None for the product's usual file.
    """

    table: str
    place: Place | None = None

    @property
    def rows(self):
        return [line.split(maxsplit=2) for line in self.table.splitlines() if line.strip()]

    @property
    def settings(self):
        return dict(pair.split("=") for pair, _, _ in self.rows)

    @property
    def expected(self):
        return {name: value for _, name, value in self.rows}


def replace_lines(path, lines, key=r"[^=: ]+"):
    """Append lines to a file, and remove the old lines whose start `key` is the same."""
    keys = {re.match(key, line)[0] for line in lines}
    old = path.read_text().splitlines()
    kept = [line for line in old if not ((match := re.match(key, line)) and match[0] in keys)]
    path.write_text("\n".join([*kept, *lines, ""]))


class RunningCluster(ABC):
    """The servers of one product. `settings` are those with which they start."""

    policy = ""
    driver_policy = ""  # The policy whose driver finds the programs, if it is another one.
    nodes = 1
    settings: ClassVar = {}
    rounds = ()

    def __init__(self, directory):
        policy = self.driver_policy or self.policy
        database = import_module(f"capray.addons.databases.{policy}.real_server").DATABASE
        scenario = from_dict({"policy": policy, "nodes": self.nodes, "settings": self.settings})

        def create(paths, node=0):
            return database(node, self.nodes, scenario.policy_settings, paths)

        self.paths, self.version = find_server(database, SERVER_PATH, create, {})
        self.drivers = [create(self.paths, node) for node in range(self.nodes)]
        self.directory = directory
        self.servers = []
        self.commands = {}
        self.steps = ""

    @classmethod
    def config_for(cls, change):
        places = dict.fromkeys(change.settings, change.place) if change.place else {}
        return ClusterConfig(
            policy=cls.policy, nodes=cls.nodes, settings=cls.settings, places=places
        )

    @classmethod
    def kinds_of_line(cls):
        """Return the file or command, and the entry in the table of keys, of each line to try."""
        return {
            (line.file, line.label(cls.policy))
            for change in cls.rounds
            for line in place_changes(cls.config_for(change), change.settings)
        }

    def try_all_rounds(self):
        self.start_with_data()
        for change in self.rounds:
            self.try_round(change)
            print(f"{self.policy} {self.version} has applied {change.settings}")

    def try_round(self, change):
        expected = change.expected
        unchanged = [name for name in expected if self.reports(name) == {expected[name]}]
        assert not unchanged, f"{unchanged} had the new values from the start"
        config = self.config_for(change)
        advice = explain_change(config, change.settings, checked_lines(config, change.settings))
        self.steps = " ".join(advice.steps)
        for heading, lines in advice.files.items():
            self.follow(heading, lines)
        for name, value in expected.items():
            self.wait_for(lambda name=name: (name, self.reports(name)), (name, {value}))
        self.wait_for(self.read_data, DATA)

    def reports(self, name):
        return set(map(str, self.effective(name)))

    def wait_for(self, ask, expected=True):
        """Repeat a question until it has the expected answer. A server's exit is a failure."""
        deadline_s = time.monotonic() + PATIENCE_S
        while True:
            try:
                answer = ask()
            except Exception as error:  # noqa: BLE001 (Each client has its own errors.)
                answer = error
            if answer == expected:
                return
            assert not any(server.has_exited() for server in self.servers), "a server has exited"
            assert time.monotonic() < deadline_s, f"expected {expected!r}, but got {answer!r}"
            time.sleep(0.5)

    def launch(self, files, commands, setup=()):
        """Start the processes of one more server in a new directory."""
        server = ServerProcesses(self.directory / str(len(self.servers)), files)
        self.servers.append(server)
        self.commands[server] = commands
        for command in setup:
            self.run_tool(server, command)
        server.start(commands)
        return server

    def stop(self, server):
        asyncio.run(server.terminate(self.drivers[0].stop_signal))

    def restart(self, server):
        self.stop(server)
        server.start(self.commands[server])

    def run_tool(self, server, command, text=""):
        """Run a program in a server's directory with `text` as its input, and require success."""
        result = subprocess.run(
            [*AS_NOBODY, *command],
            cwd=server.directory,
            env={**server_environment(), "HOME": os.fspath(server.directory)},
            input=text,
            text=True,
            capture_output=True,
            check=False,
        )
        assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]

    @abstractmethod
    def start_with_data(self):
        """Start the servers with the old settings, and store DATA."""

    @abstractmethod
    def follow(self, heading, lines):
        """Apply the lines under one heading of the advice, as `self.steps` says."""

    @abstractmethod
    def effective(self, name):
        """Return the value that each server reports for a setting."""

    @abstractmethod
    def read_data(self):
        """Return the stored values in order."""

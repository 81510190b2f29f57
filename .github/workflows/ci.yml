# All checks are in .ci/run, so that they run in the same way on a developer's machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # .ci/run installs Debian's packages, and Ray keeps its objects in shared memory.
      # The step `real` creates user namespaces, mounts /proc in them and opens /dev/net/tun. Docker
      # allows all three only in a privileged container.
      image: python:3.11-bookworm
      options: --init --shm-size=4g --privileged
    env:
      # The container runs as root and does not own the checkout, so git has to be told to trust it.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The compatibility tests read released versions from the history.
      - run: bash .ci/run

name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      # A skipped test fails CI, and the tests need io_uring, loop devices, mounts and cgroups.
      options: --init --privileged --cgroupns=host --volume /dev:/dev
    steps:
      - name: Install git and make
        run: |
          apt-get update
          apt-get install -y --no-install-recommends bzip2 ca-certificates git make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # scripts/tidy finds the newest files in the history
          persist-credentials: false
      # scripts/toolchain fetches GCC and CMake with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run

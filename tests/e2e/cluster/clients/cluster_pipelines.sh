#!/usr/bin/env bash
# Pipelined writes share commits and keep their order: see pipelines.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test clients/pipelines.py

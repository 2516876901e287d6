#!/usr/bin/env bash
# Each way in which Sentinel's clients look for the master leads to the leader: see discovery.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test redis/discovery.py "$@"

#!/usr/bin/env bash
# The election timeout changes one node at a time: see timeouts.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test membership/timeouts.py

#!/usr/bin/env bash
# Large writes over peer links of 20 Mbit/s: see slow_links.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test faults/slow_links.py

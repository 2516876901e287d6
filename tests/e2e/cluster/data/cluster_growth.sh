#!/usr/bin/env bash
# Resizing nodes, and the quota that follows: see growth.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test data/growth.py

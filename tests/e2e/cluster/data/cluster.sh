#!/usr/bin/env bash
# The life of a cluster of three real nodes: see life.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test data/life.py

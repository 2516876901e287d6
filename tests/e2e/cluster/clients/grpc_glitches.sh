#!/usr/bin/env bash
# Connections outlive data for closed streams: see glitches.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test clients/glitches.py

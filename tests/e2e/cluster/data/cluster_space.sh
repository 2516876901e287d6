#!/usr/bin/env bash
# Resizing a node on a file system that is too small or full: see space.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
isolate -m mount -t tmpfs probe "$work" || skip 'cannot mount in a namespace'
run_cluster_test data/space.py

#!/usr/bin/env bash
# Backups of a cluster that is being written to, and restoring them: see backup.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test data/backup.py

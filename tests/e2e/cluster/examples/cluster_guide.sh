#!/usr/bin/env bash
# The guide's commands set up a cluster, replace a dead node and take a backup: see guide.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
PATH=$(dirname "$GOBLIN"):$PATH
command -v openssl >/dev/null || skip 'openssl is not installed'
run_cluster_test examples/guide.py

#!/usr/bin/env bash
# Several clusters behind the routers of docs/reference/several-clusters.md: see fleet.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
PATH=$(dirname "$GOBLIN"):$PATH:/usr/sbin
command -v haproxy >/dev/null || skip 'haproxy is not installed'
command -v nutcracker >/dev/null || skip 'nutcracker is not installed'
run_cluster_test examples/fleet.py

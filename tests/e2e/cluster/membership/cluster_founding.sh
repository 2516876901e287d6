#!/usr/bin/env bash
# New nodes found no second cluster, and `cluster start` joins the first: see founding.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test membership/founding.py "$programs/../../../docs/guide/cluster-growth.md"

#!/usr/bin/env bash
# The status page of a cluster in a browser: see page.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
command -v chromium >/dev/null || skip 'chromium is not installed'
run_cluster_test monitoring/page.py

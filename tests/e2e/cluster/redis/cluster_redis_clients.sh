#!/usr/bin/env bash
# Stock Redis clients through failovers and changes of a slot map: see stock_clients.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
{ /usr/bin/python3 -c 'import redis' && ruby -rredis -e 1 && php --ri redis; } >/dev/null ||
    skip 'python3-redis, ruby-redis or php-redis is not installed'
run_cluster_test redis/stock_clients.py

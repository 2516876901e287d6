#!/usr/bin/env bash
# goblin-bench hit-ratio without memcached: known results, the synthetic workloads, and bad input.
set -euo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
[ -n "${GOBLIN_BENCH:-}" ] || skip 'goblin-bench is not built'
scratch hit-ratio
cd "$work"

run() { # expected exit code, flags...
    local status=0
    "$GOBLIN_BENCH" hit-ratio --dir scratch --size 32M --memory 16M "${@:2}" >out 2>&1 || status=$?
    cat out
    [ "$status" -eq "$1" ] || die "exit code $status instead of $1"
    [ -z "$(ls -A scratch)" ] || die 'scratch data was left'
}

lines() { # count, pattern
    [ "$(grep -cE -- "$2" out)" -eq "$1" ] || die "expected $1 lines with: $2"
}

# Everything fits, so only the first get of `a` misses.
printf 'a,1000\r\nb,7000,put\r\na\r\nb\r\na' >trace
run 0 --trace - --index packed --memcached ./absent <trace
lines 4 '^(Goblin|FIFO|LRU|S3-FIFO) +75.00 +90.00 +- '
lines 2 '^extstore[a-z -]+ not measured: ./absent was not found'
lines 1 'RAM adds to its capacity'
run 1 --trace trace --memcached "$(type -P false)" --json absent/out.json
lines 2 'not measured: memcached ended before it listened'
lines 1 '--json absent/out.json: No such file'

# A value that Goblin refuses counts against it.
run 0 --trace - --memcached "$(type -P false)" <<<$'a 30000000\na'
lines 1 '^Goblin +0.00 .* 2 refused'
lines 1 '^LRU +50.00 '
lines 2 'not measured: values of 30000000 bytes need at least --size 256M and --memory 58M'

run 0 --scale 0.05 --percent 50 --seed "${GOBLIN_SEED:-1}" --no-memcached --json out.json
python3 - <<'EOF'
import json

workloads = json.load(open("out.json"))["workloads"]
assert [workload["name"] for workload in workloads] == ["skewed", "stable", "scans"]
for workload in workloads:
    caches = workload["caches"]
    assert 63 << 20 < workload["distinct_bytes"] <= 64 << 20
    assert all(0.2 < caches[name]["hit_ratio"] < 1 for name in ("Goblin", "FIFO", "LRU", "S3-FIFO"))
    assert 0 < caches["Goblin"]["live_share"] < 1 <= caches["Goblin"]["write_amplification"]
    assert caches["extstore"]["hit_ratio"] is None
EOF

run 1 --trace - <<<$'a 1\nb large'
lines 1 'standard input:2: "large" is not a size'
run 1 --trace absent
lines 1 'absent: No such file'
run 1 --trace scratch
lines 1 'scratch:1: Is a directory'
run 1 --size 100P
lines 1 'give a smaller --size'
run 2 --trace trace --workload scans
run 2 --percent 0
run 2 --workload small --index packed
run 2 --workload small --percent 10

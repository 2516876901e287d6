#!/usr/bin/env bash
# goblin-bench checkpoint and density at a tiny size: every row is there, and no scratch data stays.
set -euo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
[ -n "${GOBLIN_BENCH:-}" ] || skip 'goblin-bench is not built'
scratch checkpoint

out=$("$GOBLIN_BENCH" checkpoint --dir "$work" --objects 20000 --rounds 2)
echo "$out"
rows=$(awk '$3 > 0 && $6 > 10000 && $6 <= 20000 { printf "%s ", $1 }' <<<"$out")
[ "$rows" = 'checkpoint none checkpoint none ' ]
grep -qE '^close [0-9.]+ s, open [0-9.]+ s with [12][0-9]{4} objects$' <<<"$out"

# The capacity case is left out: filling even the smallest stores takes seconds.
out=$(for part in speed scale; do
    "$GOBLIN_BENCH" density --dir "$work" --case "$part" --objects 1000 --rounds 2
done)
echo "$out"
[ "$(grep -cE '^(gets|puts), .* packed / hashed +[0-9.]+ ' <<<"$out")" -eq 2 ]
[ "$(grep -cE '^(hashed|packed) +(open|checkpoint|backup) +[0-9.]+ ' <<<"$out")" -eq 6 ]
[ -z "$(ls -A "$work")" ]

#!/usr/bin/env bash
# goblin-bench checkpoint at a tiny size: every stretch has puts, and no scratch data stays.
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
[ -z "$(ls -A "$work")" ]

#!/usr/bin/env bash
# scripts/check-shares refuses a fraction of the network pool outside the table of shares.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
check=("$house/scripts/check-shares" "$root")

fresh src/server
echo 'count = gb_limits_share(limits, GB_SHARE_BLOCKS) / BLOCK_BYTES;' >"$root/src/server/f.c"
passes 'a share' "${check[@]}"
for fraction in 'set->network_bytes / 4' 'gb_limits_budget(limits) / MY_DIVISOR'; do
    echo "bytes = $fraction;" >"$root/src/server/f.c"
    refuses "$fraction" 'a fraction of the pool' "${check[@]}"
done

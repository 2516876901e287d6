#!/usr/bin/env bash
# Tests scripts/check-shares, which keeps all divisions of Goblin's memory in two tables.
#
# Code must take a share, a named fraction of the server's network pool or of a store's memory, from
# those tables instead of dividing by itself. It may read an account, the count of one use's memory,
# but only budget.c may change one.
#
# Each case writes a sample into $root, a scratch tree; $house is the real tree. `passes WHAT
# COMMAND` requires that the checker accepts the sample, and `refuses WHAT TEXT COMMAND` that it
# fails with TEXT in its output.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
check=("$house/scripts/check-shares" "$root")

fresh src/server src/engine
echo 'count = gb_limits_share(limits, GB_SHARE_BLOCKS) / BLOCK_BYTES;' >"$root/src/server/f.c"
passes 'a share' "${check[@]}"
for fraction in 'set->network_bytes / 4' 'gb_limits_budget(limits) / MY_DIVISOR'; do
    echo "bytes = $fraction;" >"$root/src/server/f.c"
    refuses "$fraction" 'a fraction of the pool' "${check[@]}"
done

fresh src/server src/engine
echo 'count = gb_memory_share(GB_MEMORY_WARMER, store->budget.total) / CHUNK;' >"$root/src/engine/f.c"
echo 'count = memory_bytes / REGION_BYTES;' >>"$root/src/engine/f.c"
passes "a share of a store's memory" "${check[@]}"
for fraction in 'store->budget.total / 4' 'options->memory_bytes / MY_SHARE' 'memory_bytes >> 3' \
    'budget->total * 3 / 4' 'gb_budget_remaining_bytes(store) / 4' 'atomic_load(&arena->allowed) / 8'; do
    echo "bytes = $fraction;" >"$root/src/engine/f.c"
    refuses "$fraction" "a fraction of a store's memory" "${check[@]}"
done

echo 'bytes = atomic_load(&store->budget.read);' >"$root/src/engine/f.c"
passes 'reading an account' "${check[@]}"
for change in 'atomic_fetch_add(&lane->store->budget.other, bytes)' 'budget->read -= bytes'; do
    echo "$change;" >"$root/src/engine/f.c"
    refuses "$change" 'a change of an account' "${check[@]}"
done

#!/usr/bin/env bash
# goblin check: what it says of damage, as text and as JSON, its exit codes, and that --repair mends a
# store on two drives, one of which is lost and comes back.
set -uo pipefail
work=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-check.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work" || exit 1
[ -x "${GOBLIN:-}" ] || { echo "GOBLIN must name the program" >&2; exit 1; }
failures=0

fail() {
    failures=$((failures + 1))
    echo "FAILED: $*"
}

expect() { # exit code, goblin's arguments...; out and err hold what it printed
    local code=$1 got
    shift
    "$GOBLIN" --memory 16M "$@" >out 2>err </dev/null
    got=$?
    [ "$got" -eq "$code" ] || fail "'goblin $*' ended with $got, not $code: $(cat out err)"
}

prints() { # pattern that standard output must hold
    grep -qE -- "$1" out || fail "printed '$(head -c 2000 out)', not '$1'"
}

flip() { # file, offset
    local inverted=$((255 - $(od -An -tu1 -j"$2" -N1 "$1")))
    printf '%b' "\\0$(printf %o "$inverted")" | dd of="$1" bs=1 seek="$2" conv=notrunc status=none
}

for i in $(seq 30); do
    head -c $((i * 6000)) /dev/urandom >"value.$i"
done

all_there() { # store, least number of the values that must be there, options...
    local store=$1 least=$2 there=0 i
    shift 2
    for i in $(seq 30); do
        if "$GOBLIN" --memory 16M "$@" get "$store" "key/$i" >got 2>/dev/null; then
            cmp -s got "value.$i" || fail "key/$i has other bytes"
            there=$((there + 1))
        fi
    done
    [ "$there" -ge "$least" ] || fail "only $there of $least objects are there"
}

# ---- one drive: each kind of structure -----------------------------------------------------------
expect 0 init store --size 64M --segment 1M --lanes 2
for i in $(seq 30); do
    expect 0 put store "key/$i" "value.$i"
done
expect 0 check store
[ "$(wc -l <out)" -eq 2 ] || fail "a sound store gave '$(cat out)'"
expect 2 check store --yes
grep -qF 'requires --repair' err || fail "--yes alone said '$(cat err)'"

# Slots are not used in order: a lane skips one that is being preallocated at that moment.
mapfile -t sealed < <(grep -la GOBLINSF store/*.seg)
flip store/GOBLIN 50
flip store/CHECKPOINT 5000
flip "${sealed[0]}" $((1048576 - 4096 + 60))
flip "${sealed[1]}" 4100
: >store/strange
expect 1 check store
prints '^damaged: identity: store/GOBLIN: one of the two superblock copies is corrupt$'
prints '^damaged: checkpoint: store/CHECKPOINT: '
prints "^damaged: summary: ${sealed[0]}: "
prints "^damaged: record: ${sealed[1]}: "
prints '^harmless: file: store/strange: '
prints "^    at ${sealed[1]}, offset 4096\$"
prints '^    effect: '
prints '^    a repair rewrites both copies$'
prints '^    a repair cannot fix this$'
prints '^0 bad, 0 of them removed; '
prints '^4 damaged, 1 harmless findings; run again with --repair to fix what can be fixed$'
expect 1 check store --json
for text in '"part": "identity"' '"state": "found"' '"harmless": true' '"repair": "rewrites both copies"' \
    '"damaged": 4,' '"unrepaired": 0,'; do
    grep -qF -- "$text" out || fail "--json printed '$(cat out)', not '$text'"
done
expect 1 check store --repair --json
for text in '"repairs": [' '"state": "repaired"' '"repaired": 4,' '"unrepaired": 1,'; do
    grep -qF -- "$text" out || fail "--repair --json printed '$(cat out)', not '$text'"
done
expect 0 check store
prints '^0 damaged, 1 harmless findings; '
rm store/strange
expect 0 check store
all_there store 30

# ---- two drives, one of them lost ----------------------------------------------------------------
expect 0 init one,two --size 128M --segment 1M --lanes 2 --mode store
for i in $(seq 30); do
    expect 0 put one,two "key/$i" "value.$i"
done
mv one away
expect 3 get one,two key/1
grep -qF -- '--degraded' err || fail "without a drive it said '$(cat err)'"
expect 1 check one,two
prints '^damaged: drive: one: the drive is missing$'
all_there one,two 5 --degraded
expect 0 put one,two new value.1 --degraded
mv away one
expect 3 get one,two key/1
grep -qF 'is stale' err || fail "with a stale drive it said '$(cat err)'"
expect 1 check one,two --repair
prints '^not repaired: drive: one$'
expect 1 check one,two --repair --yes
prints '^repaired: drive: one$'
expect 0 check one,two
all_there one,two 5
expect 0 get one,two new
cmp -s out value.1 || fail 'what was put meanwhile is not there'

[ "$failures" -eq 0 ] || exit 1
echo 'check: all good'

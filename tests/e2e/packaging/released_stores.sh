#!/usr/bin/env bash
# Every store in tests/releases, written by the release that its folder names, opens whole, passes
# a check, keeps its index and its mode, and takes new objects without losing old ones. Every backup there
# restores whole.
set -euo pipefail
releases=$GOBLIN_SOURCE/tests/releases
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# A killed store of release 0.2 or later, once unpacked, is rightly taken for a copy of an open one.
is_sound() { # directories
    if [[ $1 == *-killed/* && $archive != */0.1/* ]]; then
        "$GOBLIN" check "$1" >report 2>&1 || true
        grep -q '^damaged: drive: .*copied while it was open' report
        grep -q '^1 damaged' report
    else
        "$GOBLIN" check "$1" >/dev/null
    fi
}

for archive in "$releases"/*/*.tar.xz; do
    name=$(basename "$archive" .tar.xz)
    expected=${archive%.tar.xz}.txt
    [ -s "$expected" ]
    tar --extract --no-same-owner --file "$archive"
    dirs=$(printf '%s\n' "$name"/* | paste -sd,)
    "$releases/describe.py" "$GOBLIN" "$dirs" | diff "$expected" -
    is_sound "$dirs"
    for i in $(seq 4); do
        echo "$i" | "$GOBLIN" put "$dirs" "new-$i" -
    done
    "$releases/describe.py" "$GOBLIN" "$dirs" >found
    [ "$(grep -c '^new-' found)" -eq 4 ]
    grep -v '^new-' found | diff "$expected" -
    is_sound "$dirs"
    packed=0
    [[ $name != packed-* ]] || packed=1
    "$GOBLIN" stats "$dirs" >report
    grep -Eq "^packed_index +$packed\b" report
    store=1 volatile=0
    [[ $name != *cache-* ]] || store=0
    [[ $name != *volatile-* ]] || volatile=1
    grep -Eq "^store_mode +$store\b" report
    grep -Eq "^volatile_mode +$volatile\b" report
    rm -rf "$name"
    echo "${archive#"$releases"/}: $(wc -l <"$expected") objects are whole"
done

for backup in "$releases"/*/*.backup.xz; do
    xz -dc "$backup" | "$GOBLIN" restore - restored >/dev/null
    "$releases/describe.py" "$GOBLIN" restored | diff "${backup%.backup.xz}.txt" -
    rm -rf restored
    echo "${backup#"$releases"/} restores whole"
done

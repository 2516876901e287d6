#!/usr/bin/env bash
# Every store in tests/releases, written by the release that its folder names, opens whole, passes
# a check, and takes new objects without losing old ones.
set -euo pipefail
releases=$GOBLIN_SOURCE/tests/releases
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

for archive in "$releases"/*/*.tar.xz; do
    name=$(basename "$archive" .tar.xz)
    expected=${archive%.tar.xz}.txt
    [ -s "$expected" ]
    tar --extract --no-same-owner --file "$archive"
    dirs=$(printf '%s\n' "$name"/* | paste -sd,)
    "$releases/describe.py" "$GOBLIN" "$dirs" | diff "$expected" -
    "$GOBLIN" check "$dirs" >/dev/null
    for i in $(seq 4); do
        echo "$i" | "$GOBLIN" put "$dirs" "new-$i" -
    done
    "$releases/describe.py" "$GOBLIN" "$dirs" >found
    [ "$(grep -c '^new-' found)" -eq 4 ]
    grep -v '^new-' found | diff "$expected" -
    "$GOBLIN" check "$dirs" >/dev/null
    rm -rf "$name"
    echo "${archive#"$releases"/}: $(wc -l <"$expected") objects are whole"
done

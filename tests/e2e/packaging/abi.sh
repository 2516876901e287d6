#!/usr/bin/env bash
# libgoblin.so keeps the ABI of every release in tests/releases, and the check notices a break.
set -euo pipefail
releases=$GOBLIN_SOURCE/tests/releases
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

compatible() { # old dump, new dump
    abidiff --no-added-syms --suppressions "$releases/growth.abignore" "$1" "$2" &&
        "$releases/layouts.py" "$1" "$2"
}

notices() { # what, sed script that makes the break
    sed -E "$2" now.xml >broken.xml
    if cmp -s now.xml broken.xml || compatible released.xml broken.xml >/dev/null; then
        echo "not noticed: $1"
        exit 1
    fi
}

"$releases/dump-abi" "$GOBLIN_BUILD/libgoblin.so" "$GOBLIN_SOURCE/include/goblin" >now.xml
for dump in "$releases"/*/abi.xml.xz; do
    if [ "$(xz -dc "$dump" | grep -om1 "architecture='[^']*'")" != \
        "$(grep -om1 "architecture='[^']*'" now.xml)" ]; then
        echo "the ABI was recorded on another architecture"
        exit 77
    fi
    xz -dc "$dump" >released.xml
    compatible released.xml now.xml
done
notices 'a function that is gone' 's/goblin_touch/goblin_poke/g'
notices 'a field in the place of another' "s/name='misses'/name='losses'/"
notices 'another value of a constant' "s/(name='GOBLIN_MODE_STORE' value=)'1'/\1'2'/"

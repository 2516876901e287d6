#!/usr/bin/env bash
# goblin resize on small file systems, in a mount namespace of its own.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
if [ "${1:-}" != inside ]; then
    unshare -rm true || skip "no mount namespaces"
    scratch space
    unshare -rm "$0" inside "$work"
    exit
fi
"$(dirname "$0")/../lib/run.py" "$(dirname "$0")/../redis/resize_kill.py" || die "a kill during a resize"
cd "$2" || exit 1

drive() { # name, size
    { mkdir "$1" && mount -t tmpfs -o "size=$2" none "$1"; } || die "mounting $1"
}

create() { # store, size, mode, objects of 500 kB
    rm -rf in
    mkdir in
    head -c $(($4 * 500000)) /dev/urandom | split -b 500000 - in/k
    { "$GOBLIN" init "$1" --size "$2" --mode "$3" && "$GOBLIN" load "$1" in; } >out 2>&1 ||
        die "creating $1: $(cat out)"
}

holds() { # store, objects
    [ "$("$GOBLIN" ls "$1" 2>out | wc -l)" = "$2" ] || die "$1 lacks objects: $(cat out)"
}

refused() { # arguments of resize
    "$GOBLIN" resize "$@" >out 2>&1 && die "resize $* succeeded"
    grep -q "nothing was changed" out || die "resize $*: $(cat out)"
}

for mode in cache store; do
    drive "$mode" 48m
    create "$mode/s" 32M "$mode" 6
    for size in 2G 4G 20G 1T; do
        refused "$mode/s" --size "$size"
    done
    refused "$mode/s" --size 512M --segment 32M
    "$GOBLIN" resize "$mode/s" --size 64M >out 2>&1 || die "a size that fits: $(cat out)"
    holds "$mode/s" 6

    # 50 MB fit on two drives of 40 MiB, but not in two directories on one.
    create "old-$mode" 128M "$mode" 100
    drive "one-$mode" 40m
    drive "two-$mode" 40m
    refused "old-$mode" --add "one-$mode/a" --add "one-$mode/b" --remove "old-$mode"
    "$GOBLIN" resize "old-$mode" --add "one-$mode/s" --add "two-$mode/s" --remove "old-$mode" \
        >out 2>&1 || die "two equal drives: $(cat out)"
    holds "one-$mode/s,two-$mode/s" 100
    umount "$mode" "one-$mode" "two-$mode"
done

# A change of the mode needs no space for a copy.
drive full 34m
"$GOBLIN" init full/s --size 32M || die "creating full/s"
"$GOBLIN" load full/s in >out 2>&1 && die "the cache is not full"
objects=$("$GOBLIN" ls full/s | wc -l)
"$GOBLIN" resize full/s --mode store >out 2>&1 || die "the mode of a full cache: $(cat out)"
holds full/s "$objects"

# Objects with an expiry need space too: a volatile store that grows evicts none.
drive volatile 80m
{ "$GOBLIN" init volatile/s --size 64M --mode volatile && "$GOBLIN" load volatile/s in --ttl 1d; } \
    >out 2>&1 || die "creating volatile/s: $(cat out)"
"$GOBLIN" resize volatile/s --size 72M >out 2>&1 || die "a larger volatile store: $(cat out)"
holds volatile/s 100

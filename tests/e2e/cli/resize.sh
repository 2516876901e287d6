#!/usr/bin/env bash
# goblin resize, a server that resizes its cache, and --check-config against the store.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
pid=
kill_server() { [ -z "$pid" ] || kill -9 "$pid"; }
scratch resize kill_server
cd "$work" || exit 1

refuses() { # exit code, message, arguments...
    local code=$1 message=$2
    shift 2
    "$GOBLIN" "$@" >out 2>err
    [ $? = "$code" ] || die "$*: $(cat err)"
    grep -q -- "$message" err || die "$*: $(cat err)"
}

holds_all() { # store
    for file in in/*; do
        "$GOBLIN" get "$1" "${file#in/}" | cmp -s - "$file" || die "$1 lacks $file"
    done
    "$GOBLIN" check "$1" >out || die "check $1: $(cat out)"
}

serve() { # options...
    rm -f ports
    "$GOBLIN" serve --quiet --http 127.0.0.1:0 --port-file ports "$@" 2>err &
    pid=$!
    await_ports "$pid" || die "serve $*: $(cat err)"
}

stop() {
    { kill "$pid" && wait "$pid"; } || die "the server did not stop well"
    pid=
}

mkdir in
for i in 1 2 3 4; do
    head -c $((i * i * i * 200000)) /dev/urandom >"in/$i"
done
{ "$GOBLIN" init s --size 64M --mode store && "$GOBLIN" load s in >out; } || die "setting up"

[ "$("$GOBLIN" resize s --size 200M --add t)" = "resized s,t" ] || die "adding a drive"
holds_all s,t
[ "$("$GOBLIN" resize s,t --size 200M)" = "nothing to change in s,t" ] || die "the same size"
refuses 3 "do not fit" resize s,t --size 16M
refuses 2 "not one of" resize s,t --remove u
refuses 3 "neither empty nor" resize s,t --add in
refuses 3 "drive 1 of 2" resize s --size 1G
{ [ "$("$GOBLIN" resize s,t --remove ./s/)" = "resized t" ] && rmdir s; } || die "removing a drive"
holds_all t

# Killed as soon as the new store appears; a command that only reads then settles it.
"$GOBLIN" resize t --size 300M >out &
pid=$!
until [ -e t/new.GOBLIN ] || ! kill -0 "$pid" 2>/dev/null; do :; done
kill -9 "$pid" 2>/dev/null
wait "$pid" 2>/dev/null
pid=
holds_all t
{ [ ! -e t/RESIZE ] && [ ! -e t/new.GOBLIN ]; } || die "the killed resize has left files"

check=(serve --check-config --http 127.0.0.1:0)
serve --store t
refuses 3 "open in another process" resize t --size 1G
"$GOBLIN" "${check[@]}" --store t || die "--check-config beside the server"
stop
refuses 2 "goblin resize" "${check[@]}" --store t --store-size 1G
refuses 3 "goblin resize" "${check[@]}" --store t,u
refuses 2 "segment" "${check[@]}" --store t --segment 8M
refuses 2 "only for a cache" "${check[@]}" --store t --admit second
refuses 3 "neither empty nor" "${check[@]}" --store in
refuses 3 "Not a directory" "${check[@]}" --store in/1/store
refuses 3 "No such file" "${check[@]}" --store t --pid-file absent/pid
refuses 3 "No such file" "${check[@]}" --store t --memcache "$work/absent/socket"

{ "$GOBLIN" init c --size 128M && "$GOBLIN" load c in >out; } || die "setting up the cache"
for change in "c 256M" "c 64M" "d,c 128M"; do
    options=(--store "${change% *}" --store-size "${change#* }")
    { "$GOBLIN" "${check[@]}" "${options[@]}" && [ ! -e d ]; } || die "--check-config for $change"
    serve "${options[@]}"
    stop
    holds_all "${change% *}"
done

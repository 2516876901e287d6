#!/usr/bin/env bash
# The memcached protocol of goblin serve: transcripts, at several splits and over both kinds of
# sockets; the same transcripts played to a real memcached, so that what they expect is what it
# answers; libmemcached's own checker and load; memcached-tool.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-memcache.XXXXXX")
pids=()
cleanup() {
    local pid
    for pid in "${pids[@]}"; do
        kill "$pid" 2>/dev/null && wait "$pid" 2>/dev/null
    done
    rm -rf "$work"
}
trap cleanup EXIT
cd "$work" || exit 1
[ -x "${GOBLIN:-}" ] || { echo "GOBLIN must name the program" >&2; exit 1; }
[ -x /usr/bin/python3 ] || skip 'there is no /usr/bin/python3'
failures=0

fail() {
    failures=$((failures + 1))
    echo "FAILED: $*"
}

play() { # address, who, split, transcript...
    local address=$1 who=$2 split=$3
    shift 3
    /usr/bin/python3 "$here/play.py" "$address" "$who" "$split" "$@" ||
        fail "transcripts against $who at $address, split $split"
}

await() { # file, what
    eventually test -s "$1" && return
    fail "$2 did not start"
    cat ./*.log
    exit 1
}

# ---- goblin --------------------------------------------------------------------------------------
"$GOBLIN" serve --store "$work/store" --store-size 256M --memory 64M --threads 2 --test-clock \
    --max-value 1M --memcache 127.0.0.1:0 --memcache "$work/socket" --port-file "$work/ports" \
    --quiet >goblin.log 2>&1 &
pids+=($!)
await ports goblin
address=$(sed -n 's/^memcache \(127.*\)/\1/p' ports)
port=${address##*:}

transcripts=("$here"/{text,errors,meta,stale,time}.txt)
for split in 0 -1 1 5; do
    play "$address" goblin "$split" "${transcripts[@]}"
done
play "$work/socket" goblin 3 "${transcripts[@]}"
for split in 0 -1 3000; do
    play "$address" goblin "$split" "$here/large.txt"
done

# ---- memcached -----------------------------------------------------------------------------------
if have memcached 'the transcripts against memcached'; then
    user=()
    if [ "$(id -u)" -eq 0 ]; then
        user=(-u nobody)
        chmod 711 "$work"
    fi
    mkdir theirs && chmod 777 theirs
    memcached "${user[@]}" -s "$work/theirs/socket" -a 0777 -m 64 -t 2 >memcached.log 2>&1 &
    pids+=($!)
    eventually /usr/bin/python3 -c 'import socket; socket.socket(socket.AF_UNIX).connect("theirs/socket")' \
        2>/dev/null || fail 'memcached did not start'
    version=$(memcached -V)
    if [[ $version == "memcached 1.6.18" ]]; then
        # Not -1: with commands in front of them it refuses to watch and dump, and loses answers.
        play "$work/theirs/socket" memcached 0 "${transcripts[@]}" "$here/large.txt"
        play "$work/theirs/socket" memcached 7 "${transcripts[@]}"
    else
        skip_part "the transcripts against $version: they are those of memcached 1.6.18"
    fi
fi

# ---- clients of others ---------------------------------------------------------------------------
if have memccapable "libmemcached's checker and load"; then
    timeout 120 memccapable -t 60 -h 127.0.0.1 -p "$port" >capable 2>&1
    grep -q '^All tests passed$' capable && grep -q '^binary' capable &&
        ! grep -qi fail capable ||
        fail "memccapable: $(cat capable)"
    timeout 120 memcaslap -s "$address" -T 1 -c 16 -x 20000 -v 0.5 >slap 2>&1
    grep -q '^verify_failed: 0$' slap && grep -q '^cmd_get: [1-9]' slap ||
        fail "memcaslap -v: $(cat slap)"
fi

tool=/usr/share/memcached/scripts/memcached-tool
if [ -r "$tool" ]; then
    for mode in stats settings display sizes 'keys 5' 'dump 5'; do
        # shellcheck disable=SC2086 # a mode and its operand
        timeout 30 perl "$tool" "$address" $mode >"tool" 2>&1 || fail "memcached-tool $mode"
        grep -q . tool || fail "memcached-tool $mode said nothing"
    done
    timeout 30 perl "$tool" "$address" stats | grep -q 'cmd_get  *[1-9]' ||
        fail 'memcached-tool stats knows of no gets'
    timeout 30 perl "$tool" "$address" display | grep -q '^ *1 ' ||
        fail 'memcached-tool display shows no class'
else
    skip_part 'memcached-tool is not installed'
fi

kill "${pids[0]}"
wait "${pids[0]}" || fail "goblin ended with $?: $(cat goblin.log)"
unset 'pids[0]'
[ "$failures" -eq 0 ] || { cat goblin.log; exit 1; }
echo "all as expected"

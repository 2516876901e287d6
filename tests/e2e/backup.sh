#!/usr/bin/env bash
# Moving data: backup, restore, export and load, closed and through a server; and files as cp has them.
set -uo pipefail
# shellcheck source=tests/e2e/lib_http.sh
. "$(dirname "$0")/lib_http.sh"
need curl
umask 022

run() { # code, what is said or printed, verb and its operands...
    local code=$1 wanted=$2 got=0
    shift 2
    checks=$((checks + 1))
    "$GOBLIN" "$@" >out 2>&1 || got=$?
    [ "$got" = "$code" ] || fail "$* ended with $got, not $code: $(head -c 600 out)"
    [ -z "$wanted" ] || grep -qF -- "$wanted" out || fail "$*: no '$wanted' in: $(head -c 600 out)"
}

is() { # what was found, what is right
    checks=$((checks + 1))
    [ "$1" = "$2" ] || fail "line ${BASH_LINENO[0]}: '$1', not '$2'"
}

listing() { "$GOBLIN" ls --json "$@" | sed 's/"resident":[0-9]*,//'; }

holds_tree() { # store
    rm -rf exported
    run 0 '; 0 failed' export "$1" exported --prefix t/
    diff -r tree exported || fail "$1 does not hold the tree"
}

# Over 11 MB at 30 MiB/s take more than 350 ms, however fast the machine is.
run_slowly() { # what is said, verb and its operands...
    local started=${EPOCHREALTIME//[.,]/}
    run 0 "$@" --rate 30M
    local ms=$(((${EPOCHREALTIME//[.,]/} - started) / 1000))
    [ "$ms" -ge 350 ] || fail "$* --rate 30M took only $ms ms"
}

mkdir -p tree/a/b
: >tree/empty
for size in 1 5000 40000 1048576 1048577 9000000; do
    head -c "$size" /dev/urandom >"tree/a/b/$size"
done
run 0 '' init first --size 64M --mode store
run 0 'loaded 7 objects' load first tree --prefix t/
run 0 '' put first fancy tree/a/b/5000 --ttl 1h --flags 7 --meta colour
listing first >wanted

# ---- closed stores -------------------------------------------------------------------------------
run_slowly 'saved 8 objects' backup first saved
is "$(stat -c %a saved)" 600
run 0 'verified 8 objects' restore --verify saved
run_slowly 'restored 8 objects' restore saved second
is "$(listing second)" "$(<wanted)"
is "$("$GOBLIN" get second fancy --meta)" colour
holds_tree second
run 3 'not empty; --overwrite' restore saved second
run 0 '' put second fancy tree/empty
run 0 'restored 8' restore saved second --overwrite
is "$(listing second)" "$(<wanted)"
run 0 'restored 8' restore - piped --size 48M < <("$GOBLIN" backup first /dev/stdout)
holds_tree piped
run 3 'No space left' backup first /dev/full
run 3 'nothing was restored' restore saved small --size 8M

head -c 4000000 saved >truncated
cp saved damaged
printf 'damage' | dd of=damaged bs=1 seek=7000000 conv=notrunc status=none
cat saved tree/a/b/1 >longer
run 0 '' init empty --size 64M
for bad in truncated:incomplete damaged:damaged longer:damaged tree/empty:'not a Goblin backup'; do
    run 1 "${bad#*:}" restore --verify "${bad%:*}"
    run 3 "${bad#*:}" restore - none < <(cat "${bad%:*}")
    run 3 'nothing was restored' restore - empty < <(cat "${bad%:*}")
    run 3 'nothing was restored' restore "${bad%:*}" second --overwrite
    is "$(compgen -G 'none*')$("$GOBLIN" ls empty)" ''
done

run 0 '' restore saved hurt
echo 'a value that will be damaged' | "$GOBLIN" put hurt victim -
IFS=: read -r file offset _ < <(grep -rabo 'will be damaged' hurt)
printf X | dd of="$file" bs=1 seek="$offset" conv=notrunc status=none
run 1 'lacks 1 objects' backup hurt lacking
run 1 'lacks 1 objects' restore lacking rescued
holds_tree rescued

# ---- a running server ----------------------------------------------------------------------------
printf '%s\n' 'read rrrrrrrrrrrrrrrr' 'write wwwwwwwwwwwwwwww' >tokens
echo rrrrrrrrrrrrrrrr >reader
echo wwwwwwwwwwwwwwww >writer
serve --http-tokens tokens
at=(--server "$http" --token-file writer)
run 3 'returned 403' backup served --server "$http" --token-file reader
run 3 'returned 403' restore saved --server "$http" --token-file reader
run 3 '7 failed' load tree --server "$http" --token-file reader
run_slowly 'restored 8' restore saved "${at[@]}"
is "$(listing "${at[@]}")" "$(<wanted)"
run 3 'not empty' restore saved "${at[@]}"
run 3 incomplete restore - --overwrite "${at[@]}" < <(cat truncated)
expect 422 -H "Authorization: Bearer $(<writer)" -X PUT --data-binary @damaged \
    "http://$http/?restore&overwrite"
curl -s -H "Authorization: Bearer $(<writer)" "http://$http/?backup" | head -c 100 >/dev/null
run_slowly 'saved 8' backup served "${at[@]}"
run 0 'restored 8' restore served third
is "$(listing third)" "$(<wanted)"
holds_tree third
run 0 'loaded 7 objects' load tree --prefix again/ "${at[@]}"
run 0 '7 already existed' load tree --prefix again/ --if-absent "${at[@]}"
run 0 '"objects": 15' stats --json "${at[@]}"
serve --http-map /=t/
run 3 'admin token' backup served --server "$http"
end_server
run 0 'verified 8' restore --verify served

# ---- export stays inside its directory -----------------------------------------------------------
mkdir -p jail/out jail/elsewhere
ln -s ../elsewhere jail/out/dir
ln -s ../elsewhere/file jail/out/file
for key in ../up "$work/jail/root" a/../../up dir/file file . a//b trailing/ ...; do
    run 0 '' put empty "$key" tree/a/b/1
done
run 0 '' put empty --hex 610062 tree/a/b/1
run 3 'exported 1 objects, 1 B; 9 failed' export empty jail/out
is "$(find jail -type f)" jail/out/...
run 2 "store's own directory" export empty empty

# ---- files as cp has them ------------------------------------------------------------------------
echo old | tee private target twin >/dev/null
chmod 600 private
ln -s target link
ln -s made dangling
ln twin other
for file in private link dangling twin; do
    run 0 '' get first fancy -o "$file"
done
is "$(stat -c %a private) $(readlink link) $(stat -c %a made)" '600 target 644'
{ "$GOBLIN" get first fancy -o /dev/stdout || fail 'get -o /dev/stdout'; } >redirected
for file in private target made other redirected; do
    same "$file" tree/a/b/5000
done

# A pid file keeps its mode, and links at its name or its temporary name lead nowhere.
echo old | tee pid victim >/dev/null
chmod 640 pid
ln -s victim pid.new
serve --pid-file pid
is "$(stat -c %a pid) $(<pid) $(<victim)" "640 $server old"
ln -s victim planted
serve --pid-file planted
is "$(<planted) $(<victim)" "$server old"
end_server

# ---- load ----------------------------------------------------------------------------------------
mkdir large
for i in 1 2 3 4; do
    ln tree/a/b/9000000 "large/$i"
done
run 0 '' init fits --size 64M --mode store
run 0 'loaded 4 objects' load fits large --workers 64 --memory 8M
for mode in cache store; do
    run 0 '' init "full-$mode" --size 32M --mode "$mode"
    run 3 'large/' load "full-$mode" large
    kept=$("$GOBLIN" ls "full-$mode" | wc -l)
    grep -qE "^loaded $kept objects.* $((4 - kept)) failed" out || fail "$mode has $kept: $(<out)"
done
finish

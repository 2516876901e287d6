#!/usr/bin/env bash
# Moving data: backup, restore, export and load, closed and through a server; and files as cp has them.
set -uo pipefail
# shellcheck source=tests/e2e/lib_http.sh
. "$(dirname "$0")/../lib_http.sh"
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
run 2 'resize --mode cache' restore saved second --overwrite --mode cache
run 2 --size restore saved second --overwrite --size 1G
run 0 'restored 8' restore saved second --overwrite --mode store
run 0 '' init cached --size 64M
run 2 'resize --mode store' restore saved cached --mode store
run 0 'restored 8' restore saved cached --mode cache --size 64M
run 0 'restored 8' restore - piped --size 48M < <("$GOBLIN" backup first /dev/stdout)
holds_tree piped
run 3 'No space left' backup first /dev/full
# 2,000 keys of 4,000 bytes do not fit the memory that the store last had.
long=$(printf '%03995d' 0)
mkdir names
(cd names && seq 10000 11999 | xargs touch)
run 0 '' init long-keys --size 64M --mode store
run 0 '' load long-keys names --prefix "$long"
run 0 'saved 2000' backup long-keys long-keys.saved
run 0 'restored 8' restore saved merged --size 128M --memory 8M
run 0 'restored 2000' restore long-keys.saved merged --overwrite
is "$("$GOBLIN" ls merged | wc -l)" 2008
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

# ---- losses that opening finds -------------------------------------------------------------------
mkdir many
for i in $(seq 60); do
    head -c 100000 /dev/urandom >"many/$i"
done
fill_and() { # closed|killed: how the store `lossy` ends
    rm -rf lossy exported
    run 0 '' init lossy --size 256M --segment 1M --mode store
    run 0 '' load lossy many
    if [ "$1" = killed ]; then
        serve --store lossy
        kill -KILL "$server"
        wait "$server" 2>/dev/null
        server=
    fi
    run 0 'saved 60 objects' backup lossy whole
}
fill_and killed
cp -a lossy copied
run 1 lacks backup copied lacking
for source in closed killed; do
    for harm in rm 'truncate -s 0'; do
        fill_and "$source"
        $harm "$(grep -la GOBLINSH lossy/*.seg | head -n 1)"
        lost=$((60 - $("$GOBLIN" ls lossy 2>/dev/null | wc -l)))
        rm -f lacking
        run 1 "lacks $lost objects" backup lossy lacking
        run 1 "lacks $lost objects" restore --verify lacking
        run 3 "lacks $lost objects" export lossy exported
        run 1 'segment is empty' check lossy
    done
done
cp whole older
run 1 'older is unchanged' backup lossy older
same older whole
run 1 "lacks $lost objects" restore --verify older.incomplete
rm older*
serve --store lossy
rm lacking
run 1 lacks backup --server "$http" lacking
end_server
run 0 '' check lossy # the server has recorded the loss
run 0 saved backup lossy accepted
if "$GOBLIN" cluster restore whole probe 1=127.0.0.1:1 --size 256M >/dev/null 2>&1; then
    run 1 lacks cluster restore lacking node 1=127.0.0.1:1 --size 256M
else
    skip_part 'cluster restore: built without cluster support'
fi

# No checkpoint names the segment: it is missing or corrupt, or older than the segment.
for checkpoint in missing corrupt older; do
    for harm in rm 'truncate -s 0' 'truncate -s 500K'; do
        rm -rf unnamed* exported
        run 0 '' init unnamed --size 256M --segment 1M --mode store
        if [ "$checkpoint" = older ]; then
            serve --store unnamed
            run 0 '' load many --server "$http"
            curl -sf -X PUT -H 'Goblin-Durability: synced' -d x "http://$http/last" || fail 'a synced put'
            for _ in $(seq 100); do # until STATE lists the first segment file
                (($(od -An -tu1 -j4136 -N1 unnamed/STATE) % 2)) && break
                sleep 0.1
            done
            kill -KILL "$server"
            wait "$server" 2>/dev/null
            server=
        else
            run 0 '' load unnamed many
        fi
        [ "$checkpoint" != missing ] || rm unnamed/CHECKPOINT
        [ "$checkpoint" != corrupt ] || printf damage | dd of=unnamed/CHECKPOINT conv=notrunc seek=100 bs=1 status=none
        run 0 saved backup unnamed unnamed.whole
        $harm unnamed/00000000.seg
        run 1 lacks backup unnamed unnamed.lacking
        run 3 lacks export unnamed exported
        run 1 00000000.seg check unnamed
        run 3 dropped resize unnamed --size 128M
        run 0 saved backup unnamed unnamed.accepted
    done
done
run 0 restored restore whole unnamed.cache --mode cache
rm unnamed.cache/00000000.seg
run 3 dropped resize unnamed.cache --size 256M
rm -rf unnamed*

# ---- requests that would lose something ----------------------------------------------------------
for file in GOBLIN CHECKPOINT 00000000.seg; do
    run 3 'belongs to a store' backup first "first/$file"
    run 3 'belongs to a store' get first fancy -o "first/$file"
done
run 0 '' check first
run 0 '' init choosy --size 16M
run 3 'not stored' put choosy key many/1 --admit second
run 0 'restores nothing' restore --verify whole nowhere
[ ! -e nowhere ] || fail 'restore --verify created a store'
run 0 'free on its file system' init vast --size 64T --mode store --segment 1G --lanes 1
rm -rf vast

# ---- an interrupted restore ----------------------------------------------------------------------
# The restore reads from a pipe that never ends, and is killed once it has stored some objects.
mkfifo endless
interrupt() { # restore's options...
    "$GOBLIN" restore endless "$@" >/dev/null 2>&1 &
    local restorer=$!
    exec 5>endless
    head -c 5000000 whole >&5
    kill -KILL "$restorer"
    wait "$restorer" 2>/dev/null
    exec 5>&-
}
mkdir mounted
interrupt mounted
run 0 'restore into this store did not finish' ls mounted
run 1 'did not finish' check mounted
run 1 lacks backup mounted lacking
run 3 lacks export mounted exported
run 0 'restored 60' restore whole mounted --overwrite
is "$("$GOBLIN" ls mounted 2>&1 | wc -l)" 60
rm -r mounted/*
interrupt mounted --overwrite
run 0 'did not finish' put mounted another tree/empty
run 1 'did not finish' check mounted --repair
run 0 saved backup mounted accepted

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

# An older file survives a backup that fails or is killed, whether or not it can be replaced.
attribute() { # file, new value
    /usr/bin/python3 -c 'import os, sys
if sys.argv[2:]: os.setxattr(sys.argv[1], "user.note", sys.argv[2].encode())
print(os.getxattr(sys.argv[1], "user.note").decode())' "$@"
}
mkdir kept
for file in plain linked noted; do
    cp whole "kept/$file"
done
ln kept/linked kept/twin
attribute kept/noted precious >/dev/null 2>&1 || skip_part 'the file system has no extended attributes'
for file in plain linked noted; do
    (ulimit -f 2000 && exec "$GOBLIN" backup first "kept/$file") >/dev/null 2>&1 &&
        fail "a backup beyond the file size limit succeeded"
    same "kept/$file" whole
    inode=$(stat -c %i "kept/$file")
    run 0 'saved 8' backup first "kept/$file"
    run 0 'verified 8' restore --verify "kept/$file"
    [ "$file" = linked ] || [ "$(stat -c %i "kept/$file")" != "$inode" ] || fail "$file was written in place"
done
same kept/linked kept/twin
run 0 '' get first fancy -o kept/linked
same kept/twin tree/a/b/5000
! attribute whole probe >/dev/null 2>&1 || is "$(attribute kept/noted)" precious
is "$(find kept -name '.goblin-*')" ''
if unshare -rm true 2>/dev/null; then
    mkdir sealed spare
    cp whole bound
    : >kept/point
    : >sealed/file
    # shellcheck disable=SC2016 # the inner shell expands it
    TMPDIR=$work/spare unshare -rm bash -ec '
        mount --bind bound kept/point
        mount --bind sealed sealed && mount -o remount,bind,ro sealed && mount --bind bound sealed/file
        for file in kept/point sealed/file; do
            cp whole "$file"
            if (ulimit -f 2000 && exec "$GOBLIN" backup first "$file"); then exit 1; fi
            cmp whole bound
            "$GOBLIN" backup first "$file"
            "$GOBLIN" restore --verify bound | grep -q "verified 8"
        done' >out 2>&1 || fail "a bind mount or an unwritable directory: $(<out)"
    is "$(ls -A spare)" ''
else
    skip_part 'bind mounts need user namespaces'
fi

# An export keeps the older file of an object that has become unreadable.
mkdir older
echo 'the older file' >older/victim
run 4 "'victim': not exported" export hurt older
is "$(<older/victim)" 'the older file'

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

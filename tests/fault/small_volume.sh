#!/usr/bin/env bash
# File systems with less space than the store's size. The start names them, a cache lives in the
# space that there is, store mode refuses puts once it is used, and no put waits without bound.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/fault/lib.sh
. "$here/lib.sh"
need fallocate curl
patience=30

volume() { # name, size
    mkdir -p "$1" && pass mount -t tmpfs -o size="$2" none "$1"
}

# shellcheck disable=SC2317 # await calls it
used_mib() { # volume
    df --output=used -m "$1" | tail -n 1
}

# shellcheck disable=SC2317 # await calls it
uses_under() { # volume, MiB
    [ "$(used_mib "$1")" -lt "$2" ]
}

# The store tries to create files again after a pause, so one round of puts may be too quick.
# shellcheck disable=SC2317 # await calls it
grows_beyond() { # volume, MiB
    tell put 3000 1500 80K 80K none && whole
    [ "$(used_mib "$1")" -gt "$2" ]
}

start() { # options of open
    rm -f log said
    load_start log
    ok open "$@" memory=64M
}

echo "== a cache of 2 GiB on 32 MiB"
volume small 32M
start "$work/small/s" create=1 size=2G
said 'free on its file system'
tell put 0 1000 80K 80K none && whole
tell read 0 1000 && sound && holds right -ge 200 # half of the volume
tell stream 2000 1 40M 40M none && holds fault -eq -28
tell stats writes_failing && holds writes_failing -eq 0
pass mount -o remount,size=96M small
await grows_beyond small 64
ok close
load_end
pass test -s small/s/CHECKPOINT
umount small

echo "== store mode"
volume small 48M
start "$work/small/s" create=1 size=2G mode=store
said 'puts will be refused'
tell put 0 700 80K 80K none && sound && holds fault -eq -28 && holds ok -ge 350
tell stats writes_failing disk_fill_permille && holds writes_failing -eq 0
holds disk_fill_permille -ge 990
fallocate -l 1G small/others 2>/dev/null || cat /dev/zero >small/others 2>/dev/null
ok close
ok open "$work/small/s" memory=64M
tell verify written && whole
tell delete 0 700 none && whole
await uses_under small 36
tell put 1000 200 80K 80K none && whole
ok close
load_end
umount small

echo "== a cache on a small drive and a large one"
volume small 6M
volume large 64M
pass "$GOBLIN" init small/s,large/s --size 64M 2>said
said 'small/s has only'
pass test "$(grep -c 'has only' said)" -eq 1
mkdir files && head -c 90M /dev/urandom | split -b 100K - files/
"$GOBLIN" load small/s,large/s files 2>said # fails, because the cache evicts
pass test "$(grep -c '^goblin: files.*No space' said)" -eq 0
pass test "$("$GOBLIN" ls small/s,large/s | wc -l)" -ge 200
umount small large

echo "== a server"
head -c 500K /dev/urandom >value
for mode in cache store; do
    volume small 24M
    rm -f ports
    "$GOBLIN" serve --store small/s --store-size 1G --store-mode "$mode" --memory 32M --quiet \
        --http 127.0.0.1:0 --port-file ports >said 2>&1 &
    server=$!
    await test -s ports
    url=http://$(sed -n 's/^http //p' ports)
    curl -s -m "$patience" -o /dev/null -w '%{http_code}\n' -T value "$url/[1-80]" |
        grep -o '[0-9][0-9][0-9]$' >codes
    pass test "$(grep -c '^201$\|^507$' codes)" -eq 80
    pass test "$(grep -c 201 codes)" -ge "$([ "$mode" = cache ] && echo 80 || echo 10)"
    # A store that is merely full is ready: it serves reads and deletes.
    pass curl -sf -m "$patience" -o /dev/null "$url/readyz"
    last=$(grep -n 201 codes | tail -n 1 | cut -d: -f1)
    pass cmp value <(curl -s -m "$patience" "$url/$last")
    pass curl -sf -m "$patience" -X DELETE "$url/$last"
    kill "$server"
    pass wait "$server"
    umount small
done

echo "== a cache that has filled its volume gets a size that fits"
volume small 60M
start "$work/small/s" create=1 size=1G
tell put 0 1000 80K 80K none && whole
ok close
load_end
pass "$GOBLIN" resize small/s --size 48M >said 2>&1
load_start log
ok open "$work/small/s" memory=64M
tell read 900 100 && sound && holds right -eq 100
ok close
load_end
umount small

echo "== the same with small objects, whose checkpoint does not fit, and with no block left"
volume small 24M
start "$work/small/s" create=1 size=200M
tell put 0 150000 100 100 none && whole
tell close
load_end
for size in 18M 12M; do
    cat /dev/zero >>small/others 2>/dev/null
    pass "$GOBLIN" resize small/s --size "$size" >said 2>&1
done
load_start log
ok open "$work/small/s" memory=64M
tell read 149000 1000 && sound && holds right -eq 1000
ok close
load_end
umount small

echo "== too small to start"
volume small 20M
"$GOBLIN" init small/s --size 1G --segment 8M --lanes 2 2>said && fail "the store was created"
said 'needs at least 4 segments of 8'
pass test ! -e small/s
umount small

echo "== fewer files than lanes"
volume small 64M
pass "$GOBLIN" init small/s --size 1G --segment 8M --lanes 4 2>said
rm -f small/s/*.seg
pass mount -o remount,size=28M small
start "$work/small/s"
tell put 0 12 20K 20K none && sound && holds fault -eq -28 && holds ok -ge 1
tell stats writes_failing && holds writes_failing -eq 1
# A lane without a file cannot record a change, and says so.
tell delete 0 12 none && sound && holds fault -eq -28 && holds ok -ge 1
pass mount -o remount,size=96M small
tell put 100 40 20K 20K none && whole
tell stats writes_failing && holds writes_failing -eq 0
ok close
load_end
rm -f small/s/*.seg small/s/CHECKPOINT
pass mount -o remount,size=28M small
timeout "$patience" "$GOBLIN" clear small/s --yes 2>said || said 'No space left'
pass mount -o remount,size=96M small
pass "$GOBLIN" clear small/s --yes 2>said
finish

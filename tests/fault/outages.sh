#!/usr/bin/env bash
# Outages of a real block device below a server in store mode, on both I/O paths: nothing intact is
# lost, no failure becomes a miss, and the server recovers without a restart. Run by make outages.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/fault/lib.sh
. "$here/lib.sh"
# shellcheck source=tests/fault/lib_nbd.sh
. "$here/lib_nbd.sh"
need curl

objects=60
outage_s=${GOBLIN_OUTAGE_S:-5}

start() { # I/O path
    rm -f ports
    "$GOBLIN" serve --quiet --store "mnt/$1" --no-create --io "$1" --memory 32M --residency fixed \
        --durability synced --http 127.0.0.1:0 --port-file ports 2>>said &
    server=$!
    await test -s ports || { fail "the server did not start"; finish; }
    address=$(sed -n 's/^http //p' ports)
}

stop() {
    kill "$server"
    pass wait "$server"
}

status() { # path, curl's options...
    curl -s -m 40 -o body -w '%{http_code}' "${@:2}" "http://$address/$1"
}

responds() { # pattern of statuses, path, curl's options...
    [[ $(status "${@:2}") =~ ^($1)$ ]]
}

all_intact() {
    local i
    for ((i = 0; i < objects; i++)); do
        pass responds 200 "key$i"
        pass cmp body "value$i"
    done
}

# Rewrites the objects with the values that they have, which also keeps garbage collection busy.
rewrite_all() { # pattern of statuses
    local i
    for ((i = 0; i < objects; i++)); do
        pass responds "$1" "key$i" -T "value$i"
    done
}

recovers() {
    local end=$((SECONDS + 60))
    until responds 200 readyz || ((SECONDS > end)); do
        sleep 0.2
    done
    pass responds 200 readyz
    rewrite_all 204
    all_intact
}

read_outage() {
    local i end=$((SECONDS + outage_s))
    touch read.eio
    for ((i = 0; i < objects || SECONDS < end; i++)); do
        pass responds 500 "key$((i % objects))" -r 200000-
        pass responds '204|5..' "key$((i * 7 % objects))" -T "value$((i * 7 % objects))"
        sleep 0.05
    done
    pass await responds 503 readyz
    rm read.eio
}

write_outage() {
    local end=$((SECONDS + outage_s))
    touch write.eio
    while pass responds '5..' unacknowledged -T value0; ((SECONDS < end)); do
        sleep 0.1
    done
    pass await responds 503 readyz
    all_intact
    rm write.eio
}

try_outages() { # I/O path
    echo "== $1"
    pass "$GOBLIN" init "mnt/$1" --size 48M --mode store
    start "$1"
    rewrite_all 201
    read_outage
    recovers
    write_outage
    recovers
    stop
    pass "$GOBLIN" check "mnt/$1"
    start "$1"
    all_intact
    stop
}

make_drive 256M journal=outside || { fail "no drive: $(cat nbd.said)"; finish; }
for ((i = 0; i < objects; i++)); do
    head -c 300000 /dev/urandom >"value$i"
done
try_outages uring
try_outages sync
drive_down
finish

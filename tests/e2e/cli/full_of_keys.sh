#!/usr/bin/env bash
# A server whose memory is full of keys: its backup restores with the same --memory, and a start
# with too little names an amount that suffices.
set -uo pipefail
# shellcheck source=tests/e2e/cli/lib_backup.sh
. "$(dirname "$0")/lib_backup.sh"

need python3

# Sets keys of 240 bytes until a hundred in a row are refused, and prints how many were stored.
fill() { # the size of every tenth value, the TTL of every second key
    python3 - "$(sed -n 's/^memcache //p' ports)" "$@" <<'PYTHON'
import os, socket, sys
host, port = sys.argv[1].rsplit(":", 1)
link = socket.create_connection((host, int(port)))
replies, total, stored = link.makefile("rb"), 0, 1
sizes, ttl = ([int(sys.argv[2])] + [1] * 9) * 10, int(sys.argv[3])
while stored:
    link.sendall(b"".join(b"set %s 0 %d %d\r\n%s\r\n"
                          % (os.urandom(120).hex().encode(), i % 2 * ttl, size, b"v" * size)
                          for i, size in enumerate(sizes)))
    stored = sum(replies.readline() == b"STORED\r\n" for _ in range(100))
    total += stored
print(total)
PYTHON
}

start() { # store, memory
    serve --store "$1" --memory "$2" --store-mode store --index "$index" --threads 2 \
        --memcache 127.0.0.1:0
    http=$(sed -n 's/^http //p' ports)
}

needed() { sed -n 's/.*increase the memory limit to \([0-9]*\)M.*/\1/p' out; }

a_full_store_moves() { # index
    index=$1
    start full 20M
    count=$(fill 1 9999)
    run 0 "saved $count objects" backup --server "$http" online
    start second 20M
    run 0 "restored $count objects" restore online --server "$http"
    run 0 "saved $count objects" backup --server "$http" again
    end_server
    run 0 "saved $count objects" backup full offline
    run 0 "restored $count objects" restore offline third --memory 17920K --index "$index"
    run 0 '' check third

    run 3 'increase the memory limit to' ls full --memory 8M
    is "$("$GOBLIN" ls full --unsorted --memory "$(needed)M" | wc -l)" "$count"
    "$GOBLIN" serve --store full --memory 10M --http 127.0.0.1:0 >out 2>&1 && fail 'it started'
    [ "$(needed)" -le 25 ] || fail "too much: $(cat out)"
    start full "$(needed)M"
    expect 201 -X PUT --data-binary new "http://$http/new"
}

hashed() { a_full_store_moves hashed; }
packed() { a_full_store_moves packed; }

# The packed index keeps values in extents outside its tree.
extents() {
    index=packed
    start full 20M
    fill 66000 0 >count
    end_server
    "$GOBLIN" serve --store full --memory 10M --http 127.0.0.1:0 >out 2>&1 && fail 'it started'
    start full "$(needed)M"
    expect 201 -X PUT --data-binary new "http://$http/new"
}

scenario hashed
scenario packed
scenario extents
finish

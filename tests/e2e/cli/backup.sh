#!/usr/bin/env bash
# Backup and restore of closed stores.
set -uo pipefail
# shellcheck source=tests/e2e/cli/lib_backup.sh
. "$(dirname "$0")/lib_backup.sh"

# The restore reads from the pipe `endless`, and is killed once it has stored some objects.
interrupt() { # restore's options...
    "$GOBLIN" restore endless "$@" >/dev/null 2>&1 &
    local restorer=$!
    exec 5>endless
    head -c 5000000 whole >&5
    kill -KILL "$restorer"
    wait "$restorer" 2>/dev/null
    exec 5>&-
}

a_backup_restores_every_object() {
    make_first
    listing first >wanted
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
}

a_restore_gets_the_memory_and_space_that_it_needs() {
    make_backups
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
    mkdir expiring
    head -c 12000000 /dev/urandom | split -b 100000 - expiring/k
    run 0 '' init pages --size 64M --mode volatile
    run 0 '' load pages expiring --ttl 1d
    run 0 'saved 120' backup pages pages.saved
    run 3 '(--size) or more free space' \
        restore pages.saved few-pages --size 8M --mode volatile
    grep -q 'the store evicted' out || fail 'a volatile store is called a cache'
    run 3 '--admit all' restore pages.saved few-pages --size 8M --mode cache
}

an_invalid_backup_restores_nothing() {
    make_backups
    run 0 'restored 8' restore saved second
    cat saved tree/a/b/1 >longer
    run 0 '' init empty --size 64M
    for bad in truncated:incomplete damaged:damaged longer:damaged tree/empty:'not a Goblin backup'; do
        run 1 "${bad#*:}" restore --verify "${bad%:*}"
        run 3 "${bad#*:}" restore - none < <(cat "${bad%:*}")
        run 3 'nothing was restored' restore - empty < <(cat "${bad%:*}")
        run 3 'nothing was restored' restore "${bad%:*}" second --overwrite
        is "$(compgen -G 'none*')$("$GOBLIN" ls empty)" ''
    done
}

requests_that_would_lose_something_are_reported() {
    make_whole
    run 0 '' init choosy --size 16M
    run 3 'not stored' put choosy key many/1 --admit second
    run 0 'restores nothing' restore --verify whole nowhere
    [ ! -e nowhere ] || fail 'restore --verify created a store'
    run 0 'free on its file system' init vast --size 64T --mode store --segment 1G --lanes 1
}

an_interrupted_restore_is_reported() {
    make_whole
    mkfifo endless
    mkdir mounted
    interrupt mounted
    run 0 'restore into this store did not finish' ls mounted
    run 1 'did not finish' check mounted
    run 1 lacks backup mounted lacking
    run 3 lacks export mounted exported
    run 3 'a restore did not finish; repeat it' serve --store mounted --http 127.0.0.1:0
    run 0 'restored 60' restore whole mounted --overwrite
    is "$("$GOBLIN" ls mounted 2>&1 | wc -l)" 60
    rm -r mounted/*
    interrupt mounted --overwrite
    run 0 'did not finish' put mounted another many/1
    run 1 'did not finish' check mounted --repair
    run 0 saved backup mounted accepted
}

scenario a_backup_restores_every_object
scenario a_restore_gets_the_memory_and_space_that_it_needs
scenario an_invalid_backup_restores_nothing
scenario requests_that_would_lose_something_are_reported
scenario an_interrupted_restore_is_reported
finish

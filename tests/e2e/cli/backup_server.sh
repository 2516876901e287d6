#!/usr/bin/env bash
# Backup, restore and load through a running server.
set -uo pipefail
# shellcheck source=tests/e2e/cli/lib_backup.sh
. "$(dirname "$0")/lib_backup.sh"

need curl

a_server_restores_saves_and_loads() {
    make_backups
    listing first >wanted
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
}

scenario a_server_restores_saves_and_loads
finish

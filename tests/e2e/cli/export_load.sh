#!/usr/bin/env bash
# Export and load: between the objects of a store and the files of a directory.
set -uo pipefail
# shellcheck source=tests/e2e/cli/lib_backup.sh
. "$(dirname "$0")/lib_backup.sh"

export_stays_inside_its_directory() {
    printf x >byte
    run 0 '' init empty --size 64M
    mkdir -p jail/out jail/elsewhere
    ln -s ../elsewhere jail/out/dir
    ln -s ../elsewhere/file jail/out/file
    for key in ../up "$PWD/jail/root" a/../../up dir/file file . a//b trailing/ ...; do
        run 0 '' put empty "$key" byte
    done
    run 0 '' put empty --hex 610062 byte
    run 3 'exported 1 objects, 1 B; 9 failed' export empty jail/out
    is "$(find jail -type f)" jail/out/...
    run 2 "store's own directory" export empty empty
}

only_their_owner_reads_exported_files() {
    printf x >byte
    run 0 '' init secrets --size 64M
    run 0 '' put secrets dir/key byte
    run 0 'exported 1 objects' export secrets copies
    is "$(stat -c %a copies copies/dir copies/dir/key | xargs)" '700 700 600'
    chmod 644 copies/dir/key
    run 0 'exported 1 objects' export secrets copies
    is "$(stat -c %a copies/dir/key)" 600
}

export_keeps_the_older_file_of_an_unreadable_object() {
    make_hurt
    mkdir older
    echo 'the older file' >older/victim
    run 4 "'victim': not exported" export hurt older
    is "$(<older/victim)" 'the older file'
}

load_reports_the_files_that_do_not_fit() {
    head -c 9000000 /dev/urandom >value
    mkdir large
    for i in 1 2 3 4; do
        ln value "large/$i"
    done
    run 0 '' init fits --size 64M --mode store
    run 0 'loaded 4 objects' load fits large --workers 64 --memory 8M
    for mode in cache store; do
        run 0 '' init "full-$mode" --size 32M --mode "$mode"
        run 3 'large/' load "full-$mode" large
        kept=$("$GOBLIN" ls "full-$mode" | wc -l)
        grep -qE "^loaded $kept objects.* $((4 - kept)) failed" out || fail "$mode has $kept: $(<out)"
    done
}

scenario export_stays_inside_its_directory
scenario only_their_owner_reads_exported_files
scenario export_keeps_the_older_file_of_an_unreadable_object
scenario load_reports_the_files_that_do_not_fit
finish

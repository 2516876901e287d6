#!/usr/bin/env bash
# The files that get, backup and serve write: modes, links and attributes are kept as cp keeps them.
set -uo pipefail
# shellcheck source=tests/e2e/cli/lib_backup.sh
. "$(dirname "$0")/lib_backup.sh"

attribute() { # file, new value
    /usr/bin/python3 -c 'import os, sys
if sys.argv[2:]: os.setxattr(sys.argv[1], "user.note", sys.argv[2].encode())
print(os.getxattr(sys.argv[1], "user.note").decode())' "$@"
}

the_files_of_a_store_are_not_overwritten() {
    make_first
    for file in GOBLIN CHECKPOINT 00000000.seg; do
        run 3 'belongs to a store' backup first "first/$file"
        run 3 'belongs to a store' get first fancy -o "first/$file"
    done
    run 0 '' check first
}

get_keeps_modes_and_links() {
    make_first
    echo old | tee private target twin >/dev/null
    chmod 600 private
    ln -s target link
    ln -s made dangling
    ln twin other
    for file in private link dangling twin; do
        run 0 '' get first fancy -o "$file"
    done
    is "$(stat -c %a private) $(readlink link) $(stat -c %a made)" '600 target 600'
    { "$GOBLIN" get first fancy -o /dev/stdout || fail 'get -o /dev/stdout'; } >redirected
    for file in private target made other redirected; do
        same "$file" tree/a/b/5000
    done
}

an_older_file_survives_a_failed_backup() {
    make_first
    make_whole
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
}

so_does_a_file_that_cannot_be_replaced() {
    if ! unshare -rm true 2>/dev/null; then
        skip_part 'bind mounts need user namespaces'
        return
    fi
    make_first
    make_whole
    mkdir kept sealed spare
    cp whole bound
    : >kept/point
    : >sealed/file
    # shellcheck disable=SC2016 # the inner shell expands it
    TMPDIR=$PWD/spare unshare -rm bash -ec '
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
}

a_pid_file_keeps_its_mode_and_follows_no_link() {
    echo old | tee pid victim >/dev/null
    chmod 640 pid
    ln -s victim pid.new
    serve --pid-file pid
    is "$(stat -c %a pid) $(<pid) $(<victim)" "640 $server old"
    ln -s victim planted
    serve --pid-file planted
    is "$(<planted) $(<victim)" "$server old"
}

scenario the_files_of_a_store_are_not_overwritten
scenario get_keeps_modes_and_links
scenario an_older_file_survives_a_failed_backup
scenario so_does_a_file_that_cannot_be_replaced
scenario a_pid_file_keeps_its_mode_and_follows_no_link
finish

#!/usr/bin/env bash
# Tests what happens when the ext4 file system of a store meets an error and becomes read-only.
#
# A store may map the file in which it protects buffered changes from a kill (BLOCKS or PENDING).
# With some mount options, a write to a mapped file would raise SIGBUS after the error. So the store
# must map that file only where this is safe, and a program that uses the library must stay alive
# under each of the options. ext4_error.py then checks that a server acknowledges no change after
# the error.
#
# The file system is an image on a loop device, and ext4's trigger_fs_error makes it fail. The
# helpers come from lib.sh: load_start starts faultload, a program that uses the library, and `tell`
# and `ok` send it a command. `whole` requires that the last command's operations all succeeded, and
# `pass` that a shell command does.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/fault/lib.sh
. "$here/lib.sh"
need mkfs.ext4 tune2fs findmnt setarch python3

mount_ext4() { # mount options, defaults for the superblock
    umount --quiet --lazy disk
    rm -f image
    mkdir -p disk
    truncate -s 256M image && mkfs.ext4 -q -b 4096 image && tune2fs -o "$2" image >/dev/null &&
        mount -o "loop,errors=remount-ro,$1" image disk
}

trigger_file() {
    echo "/sys/fs/ext4/$(basename "$(findmnt -no SOURCE disk)")/trigger_fs_error"
}

check_library() { # options of the store, how many of its files must be mapped
    rm -f log
    load_start log
    ok open "$work/disk/store" create=1 size=64M memory=16M "$1"
    tell put 0 50 8 1K none && whole
    pass test "$(grep -c "$work/disk/store/\(BLOCKS\|PENDING\)" "/proc/$load_pid/maps")" -eq "$2"
    sync -f disk
    echo test >"$(trigger_file)"
    tell put 50 150 8 1K none
    alive
    load_kill
}

mount_ext4 defaults user_xattr || { fail "no file system"; finish; }
[ -w "$(trigger_file)" ] || skip "ext4 cannot be made to fail here"
for store in mode=store "mode=cache lose_writes_on_kill=1"; do
    pass mount_ext4 defaults user_xattr
    check_library "$store" 1
    for options in data=journal nodelalloc; do
        pass mount_ext4 "$options" user_xattr
        check_library "$store" 0
    done
    pass mount_ext4 defaults journal_data
    check_library "$store" 0
done

for protocol in memcache redis http; do
    pass mount_ext4 defaults user_xattr
    pass env DISK="$work/disk" TRIGGER="$(trigger_file)" \
        "$here/../e2e/lib/run.py" "$here/ext4_error.py" "Changes.test_$protocol"
done
finish

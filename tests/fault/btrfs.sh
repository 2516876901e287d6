#!/usr/bin/env bash
# Btrfs copies on write. A store must keep its size there, also if its files lack the attribute that
# turns copying off, as those of release 0.4 do. It must open on a full volume, and a resize must
# tell file systems from subvolumes.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/fault/lib.sh
. "$here/lib.sh"
need mkfs.btrfs btrfs chattr fallocate
grep -qw btrfs /proc/filesystems || skip "this kernel has no btrfs"

mounted_file "$work/disk" 300M '' mkfs.btrfs -q || { fail "no file system"; finish; }
store=$work/disk/s

# Btrfs frees the blocks of a removed file in the background.
# shellcheck disable=SC2317 # await calls it
uses_at_most() { # MiB
    btrfs filesystem sync disk
    [ "$(btrfs filesystem df -m disk | sed -n 's/^Data.*used=\([0-9]*\).*/\1/p')" -le "$1" ]
}

create() { # dir
    rm -f log said
    load_start log
    ok open "$1" create=1 size=48M segment=1M memory=64M mode=store
    tell put 0 120 190K 210K none && whole
}

overwrite() { # rounds
    for ((round = 0; round < $1; round++)); do
        tell put 0 120 150K 250K none >/dev/null && whole
    done
}

keeps_its_size() { # of an open store, which is then killed and removed
    overwrite 6
    ok sync
    await uses_at_most 50
    load_kill
    rm said
    load_start log
    ok open "$store" memory=64M
    tell verify written && whole
    tell stats left_drive segments_lost && holds left_drive -eq 0 && holds segments_lost -eq 0
    ok close
    load_end
    rm -rf disk/*
}

make_old_store() { # a copy has none of the attributes
    create "$work/original"
    overwrite 2
    ok close
    pass cp -r --sparse=never original "$store"
    rm -rf original
}

fill() {
    sync -f disk
    fallocate -l 1G disk/others 2>/dev/null
    for ((i = 0; i < 4; i++)); do
        dd if=/dev/zero of=disk/rest$i bs=4K conv=fsync 2>/dev/null
    done
}

echo "== a new store, in a directory that compresses"
mkdir "$store" && pass chattr +c "$store"
create "$store"
pass test "$(grep -c 'on write' said)" -eq 0
keeps_its_size

echo "== many syncs"
create "$store"
before=$(btrfs filesystem df -m disk | grep -o '^Metadata.*total=[0-9]*')
for ((i = 0; i < 15; i++)); do
    tell put 200 100 8 100 synced >/dev/null && whole
    tell sleep 50 >/dev/null # a round of the cleaner
done
pass test "$(btrfs filesystem df -m disk | grep -o '^Metadata.*total=[0-9]*')" = "$before"
ok close
load_end
rm -rf disk/*

echo "== files that are copied on write"
make_old_store
ok open "$store" memory=64M
said 'segment files are copied on write'
keeps_its_size

echo "== a snapshot that is deleted again"
pass btrfs -q subvolume create "$store"
create "$store"
overwrite 2
ok close
pass btrfs -q subvolume snapshot "$store" disk/snapshot
ok open "$store" memory=64M
said 'part of a snapshot'
overwrite 3
rm -rf disk/snapshot/*
keeps_its_size

echo "== an old store on a full volume"
make_old_store
fill
ok open "$store" memory=64M
tell verify written && whole
tell delete 0 60 synced && whole
load_kill
fill
load_start log
ok open "$store" memory=64M
tell verify synced && whole
tell stats left_drive segments_lost && holds left_drive -eq 0 && holds segments_lost -eq 0
ok close
load_end
fill
pass "$GOBLIN" clear "$store" --yes
load_start log.empty
ok open "$store" memory=64M
tell stats objects && holds objects -eq 0
tell put 0 100 190K 210K written && whole
ok close
load_end
rm -rf disk/*

echo "== a resize counts file systems, not subvolumes"
for drive in a b c; do
    mounted_file "$work/$drive" 120M '' mkfs.btrfs -q || fail "no file system"
done
mkdir files && head -c 42M /dev/urandom | split -b 500K - files/
pass "$GOBLIN" init old --size 100M --mode store
pass "$GOBLIN" load old files
pass btrfs -q subvolume create c/one
pass btrfs -q subvolume create c/two
"$GOBLIN" resize old --add c/one --add c/two --remove old 2>said && fail "one volume counted twice"
said 'nothing was changed'
pass "$GOBLIN" resize old --add a/s --add b/s --remove old
finish

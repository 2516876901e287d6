#!/usr/bin/env bash
# Backup and restore of large objects beside the device's sequential speed:
# tests/perf/backup.sh GOBLIN DIR. It needs 8 GiB in DIR.
set -euo pipefail
goblin=$(realpath "$1")
work=$(mktemp -d "$(realpath "$2")/backup.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"

measure() { # name, command that moves 1 GiB...
    /usr/bin/time -o took -f '%e %M' "${@:2}" >/dev/null
    awk -v name="$1" '{ printf "%-24s %5.0f MiB/s %4.0f MiB\n", name, 1024 / $1, $2 / 1024 }' took
}

head -c 256M /dev/urandom >value
"$goblin" init store --size 2G --mode store
for key in 1 2 3 4; do
    "$goblin" put store "$key" value
done
sync
measure 'device write' dd if=/dev/zero of=raw bs=2M count=512 oflag=direct conv=fsync status=none
measure 'device read' dd if=raw of=/dev/null bs=2M iflag=direct status=none
measure 'backup to /dev/null' "$goblin" backup store - --memory 64M
measure 'backup to the device' "$goblin" backup store saved --memory 64M
dd if=saved iflag=nocache count=0 status=none
measure 'restore from the device' "$goblin" restore saved restored --memory 64M

#!/usr/bin/env bash
# A frozen file system stops no event loop, and no change is acknowledged on it: see frozen.py.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/fault/lib.sh
. "$here/lib.sh"
need mkfs.ext4 fsfreeze python3

mounted_file "$work/disk" 512M '' mkfs.ext4 -q -m 0 || { fail "no file system"; finish; }
pass env PYTHONPATH="$here/../e2e/memcache/dropin" DISK="$work/disk" \
    /usr/bin/python3 -B "$here/frozen.py"
finish

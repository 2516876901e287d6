#!/usr/bin/env bash
# power_cut.sh on Btrfs.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/lib/script.sh
. "$here/../lib/script.sh"
grep -qw btrfs /proc/filesystems || skip "this kernel has no btrfs"
FAULT_DRIVE=btrfs FAULT_PATHS=sync FAULT_CUTS=${FAULT_CUTS:-2} exec bash "$here/power_cut.sh"

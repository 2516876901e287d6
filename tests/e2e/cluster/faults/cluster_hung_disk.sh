#!/usr/bin/env bash
# A node whose disk hangs says so, keeps its deadlines, and recovers: see hung_disk.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
need_grpc goblin_kv.proto
export GRPC_ENABLE_FORK_SUPPORT=0 # the children only exec
type mkfs.ext4 fsfreeze >/dev/null || skip 'there is no mkfs.ext4 or fsfreeze'
launcher=(unshare --mount)
if ! [ -w /dev/loop-control ] || ! "${launcher[@]}" true; then
    skip 'no loop devices or mount namespaces'
fi
options=()
if type nbdkit nbdfuse >/dev/null && [ -e /dev/fuse ]; then
    options+=(--nbd)
else
    skip_part 'reads that hang: there is no nbdkit, nbdfuse or /dev/fuse'
fi
run_cluster_test faults/hung_disk.py "${options[@]}"

# shellcheck shell=bash
# Runs a program of tests/e2e/cluster in a scratch directory. To be sourced.
# shellcheck source=tests/lib/skip.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/skip.sh"
[ -x "${GOBLIN:-}" ] || { echo "GOBLIN must name the program" >&2; exit 1; }
[ -x /usr/bin/python3 ] || skip 'there is no /usr/bin/python3'
programs=$(cd "$(dirname "${BASH_SOURCE[0]}")/cluster" && pwd)
work=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-cluster.XXXXXX")
group=
trap '[ -z "$group" ] || kill -KILL -- "-$group" 2>/dev/null; rm -rf "$work"' EXIT

# The program gets a process group of its own, so that what a failure leaves running ends with it.
run_cluster_test() { # program, its arguments...
    local program=$1 status
    shift
    setsid /usr/bin/python3 -B "$programs/$program" "$GOBLIN" "$work" "$@" &
    group=$!
    wait "$group"
    status=$?
    [ "$status" -eq 0 ] || find "$work" -name '*.log' -exec tail -v -n 25 {} +
    return "$status"
}

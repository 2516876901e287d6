#!/usr/bin/env bash
# Listeners that need no password are reported: see exposure.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
unshare -rn true || skip 'no namespaces'
have ip "the network of its own" || exit 77
# shellcheck disable=SC2016 # the inner shell expands it
unshare -rn sh -c 'PATH=$PATH:/usr/sbin; ip link set lo up && /usr/bin/python3 -B "$0"' "$(dirname "$0")/exposure.py"

#!/usr/bin/env bash
# Checks the help texts of goblin and goblin-bench, and the manual's pages that are generated from
# the program.
#
# Every help text must fit 100 columns, and the help of `serve` must begin with three examples and
# --memory. scripts/reference then checks that the manual's lists of options and metrics are
# current.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin

commands() { # the command line that lists them
    "$@" | sed -n 's/^  \([a-z][a-z-]*\)  .*/\1/p' | grep -vxE 'help|version'
}

all_help() {
    "$GOBLIN" help
    commands "$GOBLIN" help | xargs -n 1 "$GOBLIN" help
    commands "$GOBLIN" help cluster | xargs -n 1 "$GOBLIN" help cluster
    [ -z "${GOBLIN_BENCH:-}" ] || commands "$GOBLIN_BENCH" --help | xargs -n 1 "$GOBLIN_BENCH" help
}

long=$(all_help | awk 'length > 100')
[ -z "$long" ] || die "wider than 100 columns: $long"
[ "$("$GOBLIN" help serve | head -n 24 | grep -cE '^    goblin serve |^ +--memory ')" -eq 4 ] ||
    die 'the help of serve does not open with three examples and --memory'

"$GOBLIN" cluster init --help >/dev/null 2>&1 || skip 'the generated pages: this build has no cluster support'
/usr/bin/python3 -B "$(dirname "$0")/../../../scripts/reference" "$GOBLIN" --check

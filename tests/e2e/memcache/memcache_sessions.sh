#!/usr/bin/env bash
# What a comparison with memcached cannot show: see memcache/sessions.py.
set -uo pipefail
[ -x "${GOBLIN:-}" ] || { echo "GOBLIN must name the program" >&2; exit 1; }
work=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-sessions.XXXXXX")
trap 'rm -rf "$work"' EXIT
python3 -B "$(dirname "$0")/sessions.py" "$GOBLIN" "$work"

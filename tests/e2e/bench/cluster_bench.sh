#!/usr/bin/env bash
# goblin-bench cluster runs every case on both systems, briefly, and writes its reports.
set -euo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
scratch cluster-bench

ends_with() { # exit code, part of the message, flags...
    local wanted=$1 message=$2 code=0
    shift 2
    "$GOBLIN_BENCH" cluster "$@" 2>"$work/said" || code=$?
    [ "$code" -eq "$wanted" ] && grep -q -- "$message" "$work/said" && return
    echo "FAILED: $* ended with $code: $(<"$work/said")"
    exit 1
}

# The benchmark's errors when a stall has caused an election or used up a whole measurement.
disturbed='the leader keeps changing|a watch was interrupted|answered with status 503'
disturbed+='|: 0 answers were wrong and [1-9]|no node could serve the request in time|may or may not have been'
disturbed+='|etcdserver: (leader changed|no leader|request timed out)|too short to measure'

# Runs the benchmark into NAME.json and NAME.printed. A disturbed run is repeated at most twice, and
# the last one is checked like any other.
measure() { # name, a Python condition for a `row` that shows a disturbance, flags...
    local out=$work/$1 condition=$2 retries code
    shift 2
    for retries in 2 1 0; do
        code=0
        "$GOBLIN_BENCH" cluster "$@" --json "$out.json" >"$out.printed" 2>"$work/said" || code=$?
        cat "$work/said" "$out.printed"
        if [ "$code" -ne 0 ]; then
            [ "$retries" -gt 0 ] && grep -qE "^goblin-bench cluster: .*($disturbed)" "$work/said" &&
                continue
            die "$* ended with $code"
        fi
        /usr/bin/python3 -c "import json, sys
sys.exit(any($condition for row in json.load(sys.stdin)))" <"$out.json" && break
    done
    return 0
}

ends_with 2 '--dir is missing'
ends_with 2 '"moon" is unknown' --dir "$work" --topology cross-dc,moon
ends_with 2 'rising numbers' --dir "$work" --clients 8,4
ends_with 2 'need the system goblin' --dir "$work" --systems etcd --cases stall
ends_with 2 'need the system goblin' --dir "$work" --systems etcd --cases watchers
ends_with 2 'need the system goblin' --dir "$work" --systems etcd --cases routers
ends_with 2 'run the others separately' --dir "$work" --cases write,copy
ends_with 1 'is not installed' --dir "$work" --etcd "$work/none"

{ [ -w /dev/net/tun ] && unshare -rn true; } || skip 'no network namespaces or TUN devices'
small=(--dir "$work/scratch" --out "$work" --nodes 3 --keys 300 --size 256M --memory 128M)
measure watchers False "${small[@]}" --systems goblin --topology same-dc --cases watchers \
    --watchers 20 --duration 0.05
/usr/bin/python3 - "$work/watchers.json" <<'PYTHON'
import json
import sys

with open(sys.argv[1], encoding='utf-8') as file:
    rows = json.load(file)
assert [(row['watchers'], row['other_watches']) for row in rows] == [(1, 0), (1, 20), (20, 0)], rows
for row in rows:
    assert row['p99_ms'] >= row['p50_ms'] > 0, row
    assert abs(row['events_per_s'] / row['watchers'] - row['qps']) < 0.2, row
PYTHON

command -v etcd >/dev/null || skip 'etcd is not installed'
ends_with 1 'ended before it listened' "${small[@]}" --systems etcd --etcd /bin/false
measure rows False "${small[@]}" --topology cross-dc --clients 16 --duration 0.05

cmp "$work/rows.printed" "$work/cluster.md"
[ "$(grep -c '^|---' "$work/rows.printed")" -eq 3 ]
[ -z "$(ls -A "$work/scratch")" ]
if have gnuplot 'the plots'; then
    grep -q 'Peak writes, cross-dc: goblin [0-9.]* a second, [0-9.]* times that of etcd' "$work/cluster_cross-dc_writes.svg"
    grep -q 'goblin stale' "$work/cluster_cross-dc_reads.svg"
fi
/usr/bin/python3 - "$work/rows.json" <<'PYTHON'
import json
import sys

with open(sys.argv[1], encoding='utf-8') as file:
    rows = json.load(file)
# Eight rows at two pressures for each system, and Goblin's reads without a lease.
keys = {tuple(row[key] for key in ('system', 'pressure', 'case', 'operation', 'read_mode'))
        for row in rows}
assert len(rows) == len(keys) == 34, len(rows)
for row in rows:
    assert row['qps'] > 0 and row['p99_ms'] >= row['p50_ms'] > 0, row
    assert row['cpu_us_per_op'] > 0 and row['rss_peak_bytes'] > 0, row
    assert row['round_trip_ms'] > 9.9, row  # the router cannot deliver early
PYTHON

# An election ends watches, and a stall can leave the half second without a page or an event.
measure overload "row['elections'] or not (row['entries_per_s'] and row['events_per_s'])" \
    "${small[@]}" --topology same-dc --cases overload --duration 0.5
/usr/bin/python3 - "$work/overload.json" <<'PYTHON'
import json
import sys

with open(sys.argv[1], encoding='utf-8') as file:
    rows = json.load(file)
assert [row['system'] for row in rows] == ['goblin', 'etcd'], rows
for row in rows:
    assert row['qps'] > 0 and row['entries_per_s'] > 0 and row['events_per_s'] > 0, row
    assert row['failed_pages'] == row['ended_watches'] == 0, row
PYTHON

events=("${small[@]}" --topology same-dc --duration 0.05)
# After an election just before the kill, the benchmark kills a follower.
measure events "row['case'] == 'failover' and row['max_ms'] <= 300" \
    "${events[@]}" --cases failover,memory --kills 1 --overfill 0.05
# The smallest node that takes 64 MiB, and more keys than it would replay from its own journal.
measure stalls False "${events[@]}" --cases stall --size 1G --keys 40000
[ "$(cat "$work"/{events,stalls}.printed | grep -c '| same-dc |')" -eq 5 ]
[ -z "$(ls -A "$work/scratch")" ]
/usr/bin/python3 - "$work"/{rows,events,stalls}.json <<'PYTHON'
import json
import pathlib
import sys

steady, rows, stalls = (json.loads(pathlib.Path(path).read_bytes()) for path in sys.argv[1:])
rows += stalls
assert [(row['system'], row['case'], row['event']) for row in rows] == [
    ('goblin', 'failover', 'leader-killed'), ('etcd', 'failover', 'leader-killed'),
    ('goblin', 'memory', 'stopped-follower'),
    ('goblin', 'stall', 'copy'), ('goblin', 'stall', 'large-value')], rows
for row in rows:
    assert row.keys() == steady[0].keys(), row
    assert row['max_ms'] >= row['p50_ms'] > 0 and row['rss_peak_bytes'] > 0, row
    # No follower stands for election this early, so a shorter time means that no leader died.
    assert row['max_ms'] > 300 if row['case'] == 'failover' else row['qps'] > 0, row
PYTHON

# A scale case that fails is reported, and the next one still runs.
cat >"$work/empty-backup" <<SCRIPT
#!/bin/sh
[ "\$2" = backup ] || exec "$GOBLIN" "\$@"
SCRIPT
chmod +x "$work/empty-backup"
ends_with 1 'the backup has only 0 bytes' "${small[@]}" --systems goblin --cases backup,restart \
    --goblin "$work/empty-backup" --duration 0.05 --down 0 --rate 200
grep -q '| backup | FAILED | the backup has only' "$work/cluster.md"
grep -q '| restart | restarted_nodes | 3 |' "$work/cluster.md"

cases=watch-start,backup,copy,idle-copy,restart
have haproxy 'the case routers' && have nutcracker 'the case routers' && cases=scale
measure scale False --dir "$work/scratch" --out "$work" --cases "$cases" --keys 40000 \
    --duration 0.2 --down 0.2 --rate 200
cmp "$work/scale.printed" "$work/cluster.md"
[ -z "$(ls -A "$work/scratch")" ]
/usr/bin/python3 - "$work/scale.json" "$cases" <<'PYTHON'
import json
import sys

with open(sys.argv[1], encoding='utf-8') as file:
    rows = {(row['system'], row['case']): row for row in json.load(file)}
assert not any('error' in row for row in rows.values()), rows
for system in 'goblin', 'etcd':
    row = rows[system, 'watch-start']
    assert row['distinct_synced'] == row['shared_synced'] == 200, row
    assert row['distinct_keys'] > 100 * row['shared_keys'] > 0, row
    for row in rows[system, 'backup'], rows[system, 'copy']:
        assert row['during_writes'] > 0 and row['p50_ratio'] > 0 and row['objects_per_s'] > 0, row
    row = rows[system, 'restart']
    assert row['restarted_nodes'] == 3 and row['catch_up_max_s'] > 0, row
    assert 0 < row['writes_per_s'] < 210, row
assert rows['goblin', 'restart']['full_copies'] == 0, rows
assert rows['goblin', 'watch-start']['distinct_reads_ratio'] > 0, rows
assert 0 < rows['goblin', 'idle-copy']['resident_share'] < 1, rows
assert sys.argv[2] != 'scale' or rows['goblin', 'routers']['sets_ratio'] > 0, rows
PYTHON

#!/usr/bin/env bash
# Tests that `goblin-bench hit-ratio --workload small` gives plausible results at a tiny scale.
#
# That benchmark sends the same requests for small values to several caches: Goblin with each of its
# two indexes, memcached without and with extstore (its disk storage), and Valkey. At the size used
# here, Goblin holds every key, and the caches in RAM do not. So no other cache may have a higher
# hit ratio, and only Goblin may keep its hits after a kill.
#
# Redis takes the place of Valkey, unless REDIS_PEER names another program.
set -euo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
[ -n "${GOBLIN_BENCH:-}" ] || skip 'goblin-bench is not built'
PATH=$PATH:/usr/sbin command -v memcached >/dev/null || skip 'memcached is not installed'
peer=$(command -v "${REDIS_PEER:-redis-server}") || skip 'redis-server is not installed'
scratch hit-ratio-small
cd "$work"

"$GOBLIN_BENCH" hit-ratio --dir scratch --workload small --scale 0.02 --size 64M --memory 10M \
    --valkey "$peer" --json out.json
[ -z "$(ls -A scratch)" ] || die 'scratch data was left'
python3 - <<'PYTHON'
import json

caches = json.load(open("out.json"))["workloads"][0]["caches"]
hashed, packed, memcached, extstore, valkey = (
    caches[name] for name in ("Goblin-hashed", "Goblin-packed", "memcached", "extstore", "Valkey"))
assert (hashed["objects"], hashed["hit_ratio"]) == (packed["objects"], packed["hit_ratio"])
for goblin in hashed, packed:
    assert goblin["after_kill"] == 1 and 0 < goblin["drive_share"] < 1 < goblin["write_amplification"] < 3
for peer in memcached, extstore, valkey:
    assert 0.4 < peer["hit_ratio"] <= hashed["hit_ratio"] < 0.8 and peer["after_kill"] == 0
for peer in memcached, valkey:
    assert 2000 < peer["objects"] < hashed["objects"]
    assert peer["drive_share"] == peer["write_amplification"] == 0
PYTHON

#!/usr/bin/env bash
# goblin-bench study on a corpus of a few hundred objects: every engine answers rightly, the reports
# hold what they promise, and nothing is left behind, whether it ends well or not.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
work=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-study-test.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work" || exit 1
failures=0

fail() {
    failures=$((failures + 1))
    echo "FAILED: $*"
}

study() {
    "$GOBLIN_BENCH" study --dir scratch --out results --scale 0.0005 --requests 600 --slices 3 "$@"
}

holds() { # file, fixed text
    grep -qF -- "$2" "$1" || fail "$1 does not hold '$2'"
}

nothing_left() {
    [ ! -d scratch ] || [ -z "$(ls scratch)" ] || fail "scratch still holds $(ls scratch)"
}

# ---- a whole run ---------------------------------------------------------------------------------
engines='null control goblin-fixed goblin goblin-link rocksdb rocksdb-bloom rocksdb-blob
    rocksdb-cached rocksdb-blob-cached rocksdb-tuned rocksdb-blob-tuned'
study --no-fio --verify-every 8 >out 2>err || fail "the study ended with $?: $(cat err)"
nothing_left
for file in summary.json metadata.json report.md reads.csv; do
    [ -s "results/$file" ] || fail "there is no $file"
done
for field in objects bytes populate_seconds populate_mib_s barrier_seconds requests replay_bytes \
    replay_seconds replay_mib_s ttfb_us ttlb_us disk_ttlb_us device_reads device_read_bytes \
    device_write_bytes rss_peak_bytes memory_budget_bytes link; do
    count=$(grep -c "\"$field\":" results/summary.json)
    [ "$count" -eq 12 ] || fail "summary.json has $field $count times, not once for each engine"
done
[ "$(grep -c '"requests": 600,' results/summary.json)" -eq 12 ] || fail 'requests are not 600 each'
[ "$(grep '"replay_bytes":' results/summary.json | sort -u | wc -l)" -eq 1 ] ||
    fail 'engines returned different numbers of bytes'
[ "$(grep -c '"verify_failures": 0,' results/metadata.json)" -eq 12 ] || fail 'bytes were wrong'
[ "$(grep -c '"misses": 0,' results/metadata.json)" -eq 12 ] || fail 'objects were missing'
for engine in $engines; do
    holds results/summary.json "\"name\": \"$engine\""
    rows=$(grep -c "^$engine," results/reads.csv)
    [ "$rows" -eq 600 ] || fail "reads.csv has $rows rows of $engine"
done
for file in out results/report.md; do
    grep -qE '^\| replay, MiB/s \| goblin \|.*\| rocksdb[a-z-]* \|' $file || fail "$file has no ratio"
    grep -q '^- rocksdb (.*no Bloom filters, no block cache' $file || fail "$file has no handicaps"
done
[ "$(grep -c '"no_filters"' results/metadata.json)" -eq 2 ] || fail 'not two engines lack filters'
[ "$(grep -c '"no_cache"' results/metadata.json)" -eq 3 ] || fail 'not three engines lack a cache'
holds results/metadata.json '"best_rocksdb": "rocksdb'
holds results/report.md 'median (range) over the slices: 4 KiB'
# Each slice begins with another engine than the one before.
first=$(awk -F, 'NR > 1 && $2 != slice { slice = $2; print $1 }' results/reads.csv | sort -u | wc -l)
[ "$first" -ge 2 ] || fail 'the order of the engines does not change'
"$GOBLIN_BENCH" simulate results/reads.csv --rate 937mbit >out 2>err || fail "simulate: $(cat err)"
holds out rocksdb

# ---- real files, asked for once each -------------------------------------------------------------
mkdir files
for i in 1 2 3 4 5 6 7 8; do
    head -c $((i * i * 3001)) /dev/urandom >"files/$i"
done
"$GOBLIN_BENCH" study --dir scratch --out results --data files --zipf 0 --requests 8 --slices 2 \
    --scale 1 --memory 16M --engines goblin,rocksdb --no-controls --no-fio --verify-every 1 \
    >out 2>err || fail "a study of files ended with $?: $(cat err)"
[ "$(grep -c '"verify_failures": 0,' results/metadata.json)" -eq 2 ] || fail 'files were wrong'
nothing_left

# ---- a compressed trace, one engine at a time ----------------------------------------------------
/usr/bin/python3 -c '
import gzip, struct
with gzip.open("t.oracleGeneral.bin.gz", "wb") as file:
    for i in range(30):
        file.write(struct.pack("<IQIq", i, i % 10, 512 << i % 10, -1))'
trace=(--trace t.oracleGeneral.bin.gz --scale 1 --sequential --no-controls --no-fio)
study "${trace[@]}" --engines goblin,rocksdb-tuned >out 2>err || fail "a trace: $(cat err)"
[ "$(cut -d, -f1 results/reads.csv | uniq -c | xargs)" = '1 engine 30 goblin 30 rocksdb-tuned' ] ||
    fail 'the engines did not replay the trace one after the other'
holds results/report.md '| goblin |'
nothing_left
# An engine that fails does not cost the results of those before it.
rm -r results
study "${trace[@]}" --engines goblin,rocksdb-tuned --rocksdb-options nosuch=1 >out 2>err
[ $? -eq 1 ] || fail 'a failed engine does not end with 1'
holds err '--rocksdb-options'
holds results/summary.json '"name": "goblin"'
nothing_left

# ---- what goes wrong is explained ----------------------------------------------------------------
refuses() { # exit code, text, flags...
    local code=$1 text=$2 got
    shift 2
    study --no-fio "$@" >out 2>err
    got=$?
    [ "$got" -eq "$code" ] || fail "'$*' ended with $got, not $code"
    holds err "$text"
    nothing_left
}
refuses 2 '--engines: "nosuch" is not a valid engine' --engines goblin,nosuch
refuses 2 '--slices 0 is outside 1 to 10000' --slices 0
refuses 2 '--memory "lots" is not a SIZE' --memory lots
refuses 2 '--nosuch: no such flag' --nosuch
refuses 1 '--rocksdb-lib' --rocksdb-lib ./nosuch.so --engines rocksdb

# ---- ended from outside --------------------------------------------------------------------------
"$GOBLIN_BENCH" study --dir scratch --out results --scale 0.01 --engines rocksdb --no-fio \
    --requests 1000000 >out 2>err &
pid=$!
has_begun() { [ -n "$(ls scratch 2>/dev/null)" ]; }
eventually has_begun || fail 'no scratch directory appeared'
kill -TERM "$pid"
wait "$pid"
[ $? -eq 1 ] || fail 'an interrupted study does not end with 1'
holds err interrupted
nothing_left

[ "$failures" -eq 0 ] || exit 1

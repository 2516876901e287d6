#!/usr/bin/env bash
# goblin-bench net against the servers that are installed: values come back right, figures are there
# and make sense, and neither data nor processes are left behind. Skipped without memcached.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
PATH=$PATH:/usr/sbin command -v memcached >/dev/null || skip 'memcached is not installed'
work=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-net-test.XXXXXX")
aside=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-net-aside.XXXXXX")
aside_pid=
cleanup() {
    [ -z "$aside_pid" ] || { kill "$aside_pid" && wait "$aside_pid"; }
    rm -rf "$work" "$aside"
}
trap cleanup EXIT
cd "$work" || exit 1
failures=0

fail() {
    failures=$((failures + 1))
    echo "FAILED: $*"
}

net() {
    "$GOBLIN_BENCH" net --dir scratch --rounds 1 --duration 0.1 --scale 0.02 "$@"
}

# Succeeds if a delay has covered the measured period of some row. The load generator still counts
# one reply, but not its bytes if it began during the warm-up; fio and wrk count nothing.
missed_a_period() {
    grep -q 'left out: fio (it gave no figures' err || awk '
        $1 == "\"case\":" { split("", row) }
        { row[$1] = $2 + 0 }
        $1 == "\"peer\":" { derived = $2 ~ /limit/ }
        $1 == "\"got_bytes\":" && !derived && $2 + 0 == 0 &&
            (row["\"hits\":"] > 0 || row["\"requests\":"] == 0) { missed = 1 }
        END { exit !missed }' net.json
}

# Writes net.json, out and err. Repeats the run with longer periods if it has missed one.
measure() { # flags...
    local seconds
    for seconds in 0.1 1 3; do
        rm -rf wrk-has-run
        net --duration "$seconds" --json net.json "$@" >out 2>err || return
        missed_a_period || return 0
        echo "$*: a period of $seconds s was missed"
    done
}

holds() { # file, fixed text
    grep -qF -- "$2" "$1" || fail "$1 does not hold '$2'"
}

# Servers begin in this directory.
nothing_left() {
    local place
    [ ! -d scratch ] || [ -z "$(ls scratch)" ] || fail "scratch still holds $(ls scratch)"
    for place in $(find /proc -maxdepth 2 -name cwd -lname "$work*" 2>/dev/null); do
        case $(cat "${place%cwd}comm" 2>/dev/null) in
        memcached | nginx | varnishd | cache-main | goblin*) fail "a server is left: $place" ;;
        esac
    done
}

# The figures of a name in net.json, one a line.
figures() {
    sed -n "s/^ *\"$1\": \([-0-9.e]*\),\{0,1\}\$/\1/p" net.json
}

# Of one row: case, work, peer, name, and optionally the object in which the name is.
figure() {
    awk -v case_name="\"case\": \"$1\"" -v work="\"work\": \"$2\"" -v peer="\"peer\": \"$3\"" \
        -v name="\"$4\":" -v object="${5:+\"$5\": {}" '
        /"case":/ { here = index($0, case_name) }
        /"work":/ { here = here && index($0, work) }
        /"peer":/ { here = here && index($0, peer) }
        here && object != "" { if (index($0, object)) object = ""; next }
        here && $1 == name { sub(/,$/, "", $2); print $2; exit }' net.json
}

# Of one row's figures over rounds: case, work, peer, name, and median, min or max.
over_rounds() {
    figure "$1" "$2" "$3" "$5" "$4"
}

# Succeeds if an awk expression of the numbers a, b and c holds.
numbers() { # expression, a, b, c
    [[ "${*:2}" =~ ^[0-9.]+( [0-9.]+)*$ ]] &&
        awk -v a="$2" -v b="${3:-}" -v c="${4:-}" "BEGIN { exit !($1) }"
}

all_zero() { # names: each is reported, and is 0 everywhere
    local name
    for name in "$@"; do
        [ "$(figures "$name" | sort -u)" = 0 ] || fail "$name is not 0: '$(figures "$name" | xargs)'"
    done
}

# How much is done in a tenth of a second is the machine's affair: of that, any amount will do.
above() { # case, work, peer, name, least
    figure "$1" "$2" "$3" "$4" | awk -v least="$5" '{ n++; if (!($1 > least)) exit 1 }
        END { if (n != 1) exit 1 }' || fail "$1, $2, $3: $4 is '$(figure "$1" "$2" "$3" "$4")'"
}

fio_moved() { # case, work, bytes
    if grep -q 'left out: fio' err; then
        skip_part "$(grep 'left out: fio' err)"
    elif [ "$(figure "$1" "$2" fio got_bytes)" != "$3" ]; then
        fail "$1, $2: fio moved '$(figure "$1" "$2" fio got_bytes)' bytes, not $3"
    fi
}

# A sanitizer's own memory does not fit into the cgroups.
uncapped=()
! grep -q __asan_init "$GOBLIN_BENCH" || uncapped=(--uncapped)

# The case extstore mostly waits for its slow fill, so it runs in the background. It is checked
# below.
extstore=(--cases extstore --connections 2 "${uncapped[@]}")
(cd "$aside" && exec "$GOBLIN_BENCH" net --dir scratch --rounds 1 --duration 0.1 --scale 0.02 \
    --json net.json "${extstore[@]}" >out 2>err) &
aside_pid=$!

# ---- memcached -----------------------------------------------------------------------------------
measure --cases small,ram,burst,mixed --peers memcached,extstore --rounds 2 --out results ||
    fail "the run ended with $?: $(cat err)"
nothing_left
all_zero wrong errors unanswered broken
for name in get set 'get, pipelined' 'set, pipelined' 'get of 16 keys' 'get, open loop'; do
    above small "$name" memcached ops_s 0
    above small "$name" memcached requests 0
    holds results/net.md "| $name | memcached |"
done
numbers '(a - (b + c) / 2) ^ 2 < 0.01' "$(over_rounds small get memcached ops_s median)" \
    "$(figure small get memcached ops_s_least)" "$(figure small get memcached ops_s_most)" ||
    fail 'the median of two rounds is not their mean'
holds out 'Median and range over rounds'
holds results/net.md '| p99: Goblin / peer | CPU time: peer / Goblin |'
above small get memcached mean 0
above small get memcached rss_bytes 1000000
above ram check memcached ram_per_object_bytes 1000
[ "$(figure ram check memcached objects)" = 10000 ] || fail 'ram did not check 10,000 objects'
[ "$(figure ram check memcached lost)" = 0 ] || fail 'memcached lost what fits its memory'
[ "$(figure burst fill extstore sets)" = 800 ] || fail 'the burst was not of 800 sets'
above mixed get memcached got_bytes 0
for file in net.md net_small.dat net_small_latency.dat net_burst.dat; do
    [ -s "results/$file" ] || fail "there is no $file"
done
! grep -E '^"(fill|check)"' results/net_small.dat || fail 'a set-up phase is plotted'
holds results/net_burst.dat '"fill"'
if have gnuplot 'the plots'; then
    for plot in net_small net_small_latency net_mixed; do
        [ -s "results/$plot.svg" ] || fail "there is no $plot.svg"
        holds results/net.md "($plot.svg)"
    done
fi
holds out 'lost 0 of 10000'

# ---- a wire --------------------------------------------------------------------------------------
measure --cases link --link-mtu 9001 --peers rocksdb,null "${uncapped[@]}" ||
    fail "the wire ended with $?: $(cat err)"
nothing_left
if grep -q 'left out: link' err; then
    skip_part "$(grep 'left out' err)"
else
    all_zero wrong errors unanswered misses
    above link get null got_bytes 0
    [ "$(figure link get rocksdb got_bytes)" = "$(figure link get null got_bytes)" ] ||
        fail 'the servers behind the link got different requests'
fi

# ---- files ---------------------------------------------------------------------------------------
if have nginx 'the HTTP peers'; then
    measure --cases static,large,hot --peers nginx,nginx-cached,varnish,fio ||
        fail "the run over HTTP ended with $?: $(cat err)"
    nothing_left
    all_zero wrong errors unanswered
    above static get nginx got_bytes 0
    above static get nginx-cached got_bytes 0
    for peer in nginx nginx-cached; do
        [ "$(figure large large $peer hits)" = 4 ] || fail "$peer did not send four downloads"
    done
    [ "$(figure large large nginx-cached capped)" = false ] || fail 'nginx-cached has a limit'
    grep -q '^large  *large  *nginx-cached .*unequal: no memory limit' out ||
        fail 'nginx-cached is not labelled'
    grep -q 'it runs without' err || [ "$(figure large large nginx capped)" = true ] ||
        fail 'nginx has no memory limit'
    fio_moved large large $((4 * (10 << 20)))
    above hot get nginx got_bytes 0
    if have varnishd 'the varnish peer'; then
        above static get varnish got_bytes 0
    fi
fi

# ---- goblin --------------------------------------------------------------------------------------
serves() { # protocol
    "$GOBLIN" serve --check-config --store "$work/none" "--$1" 127.0.0.1:0 >/dev/null 2>&1
}
if serves memcache; then
    measure --cases mixed --peers goblin --baseline "$GOBLIN" ||
        fail "the run with a baseline ended with $?: $(cat err)"
    above mixed get baseline got_bytes 0
    above mixed get goblin got_bytes 0
    ! net --cases mixed --peers goblin --baseline ./absent >out 2>err || fail 'a missing baseline passed'
    holds err 'baseline: the program was not found'
    net --cases small,binary,ram,burst,mixed --peers goblin --json net.json >out 2>err ||
        fail "goblin's run ended with $?: $(cat err)"
    nothing_left
    all_zero wrong errors unanswered broken lost refused
    above small get goblin ops_s 0
    above binary 'get, pipelined, binary' goblin ops_s 0
    above binary 'set, binary' goblin ops_s 0
    above ram check goblin ram_per_object_bytes 500
else
    fail 'goblin serve refuses --memcache'
fi
if serves memcache && serves http; then
    # A sanitizer's own memory does not fit into the cgroup that `static` makes.
    static=static,
    ! grep -q __asan_init "$GOBLIN_BENCH" || static=
    measure --cases ${static}large,hot,link --peers goblin,null "${uncapped[@]}" ||
        fail "goblin's run over HTTP ended with $?: $(cat err)"
    nothing_left
    all_zero wrong errors unanswered broken lost refused
    [ -z "$static" ] || above static get goblin got_bytes 0
    above large large goblin hits 3
    above hot get goblin got_bytes 0
    above large "large, memcached's" goblin hits 3
else
    fail 'goblin serve refuses --memcache or --http'
fi

# ---- the modelled link and the proxies -----------------------------------------------------------
net --cases link-model --json net.json "${uncapped[@]}" >out 2>err ||
    fail "the modelled link ended with $?: $(cat err)"
nothing_left
all_zero wrong errors unanswered broken misses refused
above link-model get null got_bytes 0
for peer in goblin null rocksdb; do
    [ "$(figure link-model get $peer got_bytes)" = "$(figure link-model get null got_bytes)" ] ||
        fail "$peer got other requests than the null server"
    figure link-model get $peer mib_s | awk '{ exit !($1 <= 111.7) }' ||
        fail "$peer is faster than the link"
done

# wrk cannot run for less than a second, so only its first run is real. The others report 1,000
# responses in 2 s, with a p99 of 1,234 µs.
cat >wrk <<'END'
#!/bin/sh
if command -v wrk >/dev/null && mkdir wrk-has-run 2>/dev/null; then
    exec wrk "$@"
fi
echo 'figures: 2000000 1000 1100000000 0 0 1234'
END
chmod +x wrk
proxies=goblin
! have nginx 'the HTTP peers' || proxies+=,nginx
measure --cases disk,proxy,ranges --peers "$proxies,fio" --scale 0.001 --out results \
    --wrk ./wrk "${uncapped[@]}" || fail "the proxies' run ended with $?: $(cat err)"
nothing_left
all_zero wrong errors unanswered broken misses refused
holds results/net.md '| from the origin |'
if have wrk 'a run of wrk'; then
    above proxy 'hit, 128 KiB, wrk' goblin hits 0
    [ "$(figure proxy 'hit, 128 KiB, wrk' goblin origin_bytes)" = 0 ] || fail 'wrk did not hit'
fi
fio_moved ranges 'cold, four connections' $((8 << 20))
fio_moved ranges 'warm, sequential' $((8 << 20))
for peer in ${proxies/,/ }; do
    above disk 'get, one connection' "$peer" hits 0
    for name in 'hit, '{{1,16,128}' KiB','1 MiB'} 'TLS hit, '{1,128}' KiB' \
        {uncacheable,'stored miss'}', 16 KiB' 'last misses again'; do
        above proxy "$name" "$peer" hits 0
    done
    [ "$(figure proxy 'hit, 1 MiB' "$peer" origin_bytes)" = 0 ] || fail "$peer fetched its hits"
    numbers 'a == 500 && b == 1234' "$(over_rounds proxy 'hit, 1 MiB, wrk' "$peer" mib_s median)" \
        "$(over_rounds proxy 'hit, 1 MiB, wrk' "$peer" p99_us max)" ||
        fail "wrk's figures for $peer were misread"
    above proxy fetch "$peer" origin_bytes $(((1 + 16 + 128 + 1024) * 1024 - 1))
    above ranges 'cold, sequential' "$peer" origin_bytes $(((2 << 20) - 1))
    above ranges 'cold, limited origin' "$peer" origin_bytes $(((8 << 20) - 1))
    above ranges 'cold, four connections' "$peer" origin_bytes $(((8 << 20) - 1))
    [ "$(figure ranges 'cold, four connections' "$peer" got_bytes)" = $((8 << 20)) ] ||
        fail "$peer did not send the cold object once"
    above ranges 'warm, random 64 KiB' "$peer" hits 0
    [ "$(figure ranges 'warm, sequential' "$peer" origin_bytes)" = 0 ] ||
        fail "$peer fetched warm pages"
    [ "$(figure ranges 'warm, sequential' "$peer" got_bytes)" = $((8 << 20)) ] ||
        fail "$peer did not send the object once"
done

# ---- flash, which has a cgroup too ---------------------------------------------------------------
if ! grep -q __asan_init "$GOBLIN_BENCH"; then
    measure --cases flash --scale 0.04 ||
        fail "the flash case ended with $?: $(cat err)"
    nothing_left
    all_zero wrong errors unanswered broken
    above flash 'get, uniform' goblin values_s 0
    above flash 'get, Zipf' extstore values_s 0
    if grep -q 'left out: fio' err; then
        skip_part "$(grep 'left out' err)"
    else
        above flash 'get, uniform' fio values_s 0
    fi
    measure --cases redis,redis-4m --scale 0.02 --valkey redis-server ||
        fail "the Redis cases ended with $?: $(cat err)"
    nothing_left
    all_zero wrong errors unanswered broken
    above redis 'get, pipelined' valkey values_s 0
    above redis set goblin values_s 0
    above redis-4m check goblin hit_ratio 0.99
    measure --cases redis --scale 0.02 --peers goblin --baseline "$GOBLIN" ||
        fail "the Redis case with a baseline ended with $?: $(cat err)"
    above redis set baseline values_s 0
    net --cases redis --scale 0.02 --peers goblin --baseline "$(type -P false)" >out 2>err ||
        fail "a baseline without Redis ended the run with $?: $(cat err)"
    holds err 'left out: baseline in the Redis cases'
fi
for fio in ./nosuch "$(command -v false)"; do
    net --cases flash --scale 0.001 --peers extstore,fio --fio "$fio" >out 2>err ||
        fail "the flash case with $fio ended with $?: $(cat err)"
    holds err 'left out: fio ('
done

# ---- extstore and its limits ---------------------------------------------------------------------
wait "$aside_pid" || fail "the extstore case ended with $?: $(cat "$aside/err")"
aside_pid=
cp "$aside"/{net.json,out,err} .
! missed_a_period || measure "${extstore[@]}" || fail "the extstore case ended with $?: $(cat err)"
for peer in goblin memcached; do
    [ "$(figure extstore get $peer hit_ratio)" = 1 ] || fail "$peer missed large values"
done
above extstore check extstore hit_ratio 0.5
[ "$(figure extstore get extstore capped)" = "$(figure extstore get goblin capped)" ] ||
    fail 'goblin and extstore are not limited alike'
grep -q '^extstore  *get  *memcached .*all values in RAM' out || fail 'memcached is not labelled'
if grep -q 'left out: fio' err; then
    skip_part "$(grep 'left out: fio' err)"
else
    drive=$(awk -v rate="$(figure extstore get fio mib_s)" \
        -v share="$(figure extstore get goblin drive_share)" \
        'BEGIN { printf "%.2f", rate / (share + 1e-9) }')
    numbers '(a / (b < c ? b : c) - 1) ^ 2 < 0.001' "$(figure extstore get limit mib_s)" "$drive" \
        "$(figure extstore get memcached mib_s)" || fail 'the limit is not the lower of the two'
fi

# ---- what goes wrong is explained ----------------------------------------------------------------
refuses() { # exit code, text, flags...
    local code=$1 text=$2 got
    shift 2
    net "$@" >out 2>err
    got=$?
    [ "$got" -eq "$code" ] || fail "'$*' ended with $got, not $code"
    holds err "$text"
    nothing_left
}
refuses 2 '"nosuch" is not a valid case' --cases small,nosuch
refuses 2 'ram is named twice' --cases ram,ram
refuses 2 '"squid" is not a valid peer' --peers squid
refuses 2 'must not exceed --connections' --threads 3 --connections 2
refuses 2 '--scale' --scale 0
refuses 1 'none of its peers' --cases small --peers memcached --memcached ./nosuch
if [ "$(df -k --output=avail . | tail -n 1)" -lt 1000000000 ]; then
    refuses 1 'give less data' --cases ram --scale 100 --peers memcached
fi
refuses 1 'memcached ended before it listened' --cases small --peers memcached \
    --memcached "$(command -v false)"
# One case that fails does not keep the next from being measured.
net --cases small,link --peers memcached,null --memcached "$(command -v false)" --duration 0.1 \
    >out 2>err
[ $? -eq 1 ] || fail 'a case that failed is forgotten'
holds err 'memcached ended before it listened'
grep -q 'left out: link' err || grep -q '^link  *get  *null' out || fail 'the second case was not run'
nothing_left
"$GOBLIN_BENCH" net --duration 1 >out 2>err
[ $? -eq 2 ] || fail 'no --dir is not refused'
holds err '--dir is missing'
"$GOBLIN_BENCH" net --list >out 2>err || fail "--list ended with $?"
[ "$(wc -l <out)" -eq 19 ] || fail "--list does not name nineteen cases: $(cat out)"

# ---- ended from outside --------------------------------------------------------------------------
"$GOBLIN_BENCH" net --dir scratch --scale 0.02 --cases small --peers memcached --duration 100 \
    >out 2>err &
pid=$!
eventually grep -q 'small *fill' err || fail "the run did not begin: $(cat err)"
kill -TERM "$pid"
wait "$pid"
[ $? -eq 1 ] || fail 'an interrupted run does not end with 1'
holds err interrupted
nothing_left

[ "$failures" -eq 0 ] || exit 1

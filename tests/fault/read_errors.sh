#!/usr/bin/env bash
# A drive that fails reads, below a real file system: reads that need it fail and are counted, what
# is in RAM is served, and afterwards every object is there. GOBLIN_SEED replays the sizes.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/fault/lib.sh
. "$here/lib.sh"
# shellcheck source=tests/fault/lib_nbd.sh
. "$here/lib_nbd.sh"

make_drive 256M journal=outside || { fail "no drive: $(cat nbd.said)"; finish; }

for io in uring sync; do
    echo "== $io"
    rm -f log said
    load_start log
    tell open "$work/mnt/$io" create=1 size=96M segment=2M memory=16M head=4K mode=store io=$io
    if [ "$(field rc)" -lt 0 ] && [ $io = uring ]; then
        skip_part "io_uring: $answer"
        load_end
        continue
    fi
    tell put 0 60 200K 600K synced && whole && holds ok -eq 60
    tell put 1000 60 8 3000 synced && whole
    tell stream 2000 4 3M 4M synced && whole

    touch read.eio
    tell read 0 60 && none_missing
    bad=$(field failed)
    tell read 2000 4 && none_missing
    bad=$((bad + $(field failed)))
    pass test "$bad" -ge 10
    tell read 1000 60 && whole && holds ok -eq 60
    await grep -q 'reads are failing' said # a background thread decides that
    tell stats read_errors reads_failing left_bad checksum_errors
    holds read_errors -ge "$bad"
    holds reads_failing -eq 1
    holds left_bad -eq 0
    holds checksum_errors -eq 0
    pass test "$(grep -c 'reads are failing' said)" -eq 1
    tell put 3000 20 100K 200K written && whole
    rm read.eio

    # The drive works again, and nothing was lost.
    tell read 0 60 && whole && holds ok -eq 60
    tell read 2000 4 && whole && holds ok -eq 4
    tell read 3000 20 && whole && holds ok -eq 20
    tell put 0 60 200K 600K synced && whole
    tell read 0 60 && whole && holds ok -eq 60
    alive
    ok close
    tell open "$work/mnt/$io" io=$io memory=16M && holds rc -ge 0
    tell verify synced && sound && holds failed -eq 0
    ok close
    load_end
done
finish

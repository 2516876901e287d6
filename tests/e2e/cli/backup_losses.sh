#!/usr/bin/env bash
# Backups and exports of a store that has lost objects report the loss.
set -uo pipefail
# shellcheck source=tests/e2e/cli/lib_backup.sh
. "$(dirname "$0")/lib_backup.sh"

need curl

kill_server() {
    kill -KILL "$server"
    wait "$server" 2>/dev/null
    server=
}

fill_and() { # closed|killed: how the store `lossy` ends
    rm -rf lossy exported
    run 0 '' init lossy --size 256M --segment 1M --mode store
    run 0 '' load lossy many
    if [ "$1" = killed ]; then
        serve --store lossy
        kill_server
    fi
    run 0 'saved 60 objects' backup lossy whole
}

# Sets `segment` to a segment file with data beyond its first 600 KiB. Slots are not used in order:
# a lane skips one that is being preallocated.
find_filled_segment() { # store
    for segment in "$1"/*.seg; do
        [ -z "$(od -An -v -tx1 -j600K -N64 "$segment" 2>/dev/null | tr -d ' 0\n')" ] || return 0
    done
    return 1
}

is_listed_in_state() { # segment file
    local slot=$((10#$(basename "$1" .seg)))
    (($(od -An -tu1 -j$((4136 + slot / 8)) -N1 "${1%/*}/STATE") >> slot % 8 & 1))
}

a_damaged_value_is_left_out() {
    make_hurt
    run 1 'lacks 1 objects' backup hurt lacking
    run 1 'lacks 1 objects' restore lacking rescued
    holds_tree rescued
}

a_copy_of_an_open_store_lacks_objects() {
    make_many
    fill_and killed
    cp -a lossy copied
    run 1 lacks backup copied lacking
}

a_segment_that_the_checkpoint_names_is_lost() {
    make_many
    for source in closed killed; do
        for harm in rm 'truncate -s 0'; do
            fill_and "$source"
            $harm "$(grep -la GOBLINSH lossy/*.seg | head -n 1)"
            lost=$((60 - $("$GOBLIN" ls lossy 2>/dev/null | wc -l)))
            rm -f lacking
            run 1 "lacks $lost objects" backup lossy lacking
            run 1 "lacks $lost objects" restore --verify lacking
            run 3 "lacks $lost objects" export lossy exported
            run 1 'segment is empty' check lossy
        done
    done
    cp whole older
    run 1 'older is unchanged' backup lossy older
    same older whole
    run 1 "lacks $lost objects" restore --verify older.incomplete
    rm older*
    serve --store lossy
    rm lacking
    run 1 lacks backup --server "$http" lacking
    end_server
    run 0 '' check lossy # the server has recorded the loss
    run 0 saved backup lossy accepted
    if "$GOBLIN" cluster restore whole probe 1=127.0.0.1:1 --size 256M >/dev/null 2>&1; then
        run 1 lacks cluster restore lacking node 1=127.0.0.1:1 --size 256M
    else
        skip_part 'cluster restore: built without cluster support'
    fi
}

a_segment_that_no_checkpoint_names_is_lost() {
    # The checkpoint is missing or corrupt, or older than the segment.
    make_many
    for checkpoint in missing corrupt older; do
        for harm in rm 'truncate -s 0' 'truncate -s 500K'; do
            rm -rf unnamed* exported
            run 0 '' init unnamed --size 256M --segment 1M --mode store
            if [ "$checkpoint" = older ]; then
                serve --store unnamed
                run 0 '' load many --server "$http"
                curl -sf -X PUT -H 'Goblin-Durability: synced' -d x "http://$http/last" || fail 'a synced put'
                { eventually find_filled_segment unnamed && eventually is_listed_in_state "$segment"; } ||
                    fail 'STATE lists no filled segment'
                kill_server
            else
                run 0 '' load unnamed many
                find_filled_segment unnamed || fail 'no segment is filled'
            fi
            [ "$checkpoint" != missing ] || rm unnamed/CHECKPOINT
            [ "$checkpoint" != corrupt ] || printf damage | dd of=unnamed/CHECKPOINT conv=notrunc seek=100 bs=1 status=none
            run 0 saved backup unnamed unnamed.whole
            $harm "$segment"
            run 1 lacks backup unnamed unnamed.lacking
            run 3 lacks export unnamed exported
            run 1 "${segment##*/}" check unnamed
            run 3 dropped resize unnamed --size 128M
            run 0 saved backup unnamed unnamed.accepted
        done
    done
}

a_cache_loses_a_segment() {
    make_whole
    run 0 restored restore whole unnamed.cache --mode cache
    find_filled_segment unnamed.cache || fail 'no segment is filled'
    rm "$segment"
    run 3 dropped resize unnamed.cache --size 256M
}

scenario a_damaged_value_is_left_out
scenario a_copy_of_an_open_store_lacks_objects
scenario a_segment_that_the_checkpoint_names_is_lost
scenario a_segment_that_no_checkpoint_names_is_lost
scenario a_cache_loses_a_segment
finish

# shellcheck shell=bash
# What the tests of backup, restore, export and load share. Sourced, not run.
# shellcheck source=tests/lib/script.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../lib/script.sh"
# shellcheck source=tests/e2e/lib_http.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib_http.sh"
umask 022

# Runs a function in an empty directory, and then removes its server and its files.
scenario() { # function
    echo "== $1"
    { mkdir "$work/$1" && cd "$work/$1"; } || exit 1
    "$1"
    end_server
    cd "$work" || exit 1
    rm -rf "${work:?}/$1"
}

run() { # code, what is said or printed, verb and its operands...
    local code=$1 wanted=$2 got=0
    shift 2
    checks=$((checks + 1))
    "$GOBLIN" "$@" >out 2>&1 || got=$?
    [ "$got" = "$code" ] || fail "$* ended with $got, not $code: $(head -c 600 out)"
    [ -z "$wanted" ] || grep -qF -- "$wanted" out || fail "$*: no '$wanted' in: $(head -c 600 out)"
}

is() { # what was found, what is right
    checks=$((checks + 1))
    [ "$1" = "$2" ] || fail "line ${BASH_LINENO[0]}: '$1', not '$2'"
}

listing() { "$GOBLIN" ls --json "$@" | sed 's/"resident":[0-9]*,//'; }

holds_tree() { # store
    rm -rf exported
    run 0 '; 0 failed' export "$1" exported --prefix t/
    diff -r tree exported || fail "$1 does not hold the tree"
}

# Over 11 MB at 30 MiB/s take more than 350 ms, however fast the machine is.
run_slowly() { # what is said, verb and its operands...
    local started=${EPOCHREALTIME//[.,]/}
    run 0 "$@" --rate 30M
    local ms=$(((${EPOCHREALTIME//[.,]/} - started) / 1000))
    [ "$ms" -ge 350 ] || fail "$* --rate 30M took only $ms ms"
}

# Creates `tree`, with 7 files, and the store `first`, with those files and the object `fancy`.
make_first() {
    local size
    mkdir -p tree/a/b
    : >tree/empty
    for size in 1 5000 40000 1048576 1048577 9000000; do
        head -c "$size" /dev/urandom >"tree/a/b/$size"
    done
    run 0 '' init first --size 64M --mode store
    run 0 'loaded 7 objects' load first tree --prefix t/
    run 0 '' put first fancy tree/a/b/5000 --ttl 1h --flags 7 --meta colour
}

# Creates the backup `saved` of `first`, and the invalid backups `truncated` and `damaged`.
make_backups() {
    make_first
    run 0 'saved 8 objects' backup first saved
    head -c 4000000 saved >truncated
    cp saved damaged
    printf 'damage' | dd of=damaged bs=1 seek=7000000 conv=notrunc status=none
}

# Creates the directory `many`, with 60 files.
make_many() {
    local i
    mkdir many
    for i in $(seq 60); do
        head -c 100000 /dev/urandom >"many/$i"
    done
}

# Creates the backup `whole`, with 60 objects.
make_whole() {
    make_many
    run 0 '' init source --size 256M --segment 1M --mode store
    run 0 '' load source many
    run 0 'saved 60 objects' backup source whole
}

# Creates the store `hurt`, which holds the objects of `first` and the damaged object `victim`.
make_hurt() {
    local file offset
    make_backups
    run 0 '' restore saved hurt
    echo 'a value that will be damaged' | "$GOBLIN" put hurt victim -
    IFS=: read -r file offset _ < <(grep -rabo 'will be damaged' hurt)
    printf X | dd of="$file" bs=1 seek="$offset" conv=notrunc status=none
}

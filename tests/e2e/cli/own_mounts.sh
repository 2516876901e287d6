#!/usr/bin/env bash
# Starts in surroundings that need a mount namespace. The network namespace makes fixed ports safe.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
if [ "${1:-}" != inside ]; then
    unshare -rmn true || skip 'no namespaces'
    exec unshare -rmn bash "$0" inside
fi
scratch mounts 'umount -q small'
cd "$work" && ip link set lo up || exit 1

starts() { # arguments
    rm -f ports
    MEMCACHED_PORT_FILENAME=ports GOBLIN_PORT_FILE=ports "$GOBLIN" "$@" >log 2>&1 &
    await_ports $! || die "$*: $(cat log)"
    kill $!
    wait $! || die "$*: $(cat log)"
}

# A service creates nothing in place of a drive, but starts on a bind mount whose source it cannot see.
mkdir -p late users/cache bound
printf '%s\n' "LABEL=late $work/late ext4 nofail" "$work/users/cache $work/bound none bind" >fstab
if mount --bind fstab /etc/fstab; then
    waits() { # arguments
        INVOCATION_ID=1 timeout 60 "$GOBLIN" "$@" >log 2>&1
        if ! grep -q 'is not mounted' log || [ -n "$(ls -A late)" ]; then die "$*: $(cat log)"; fi
    }
    waits serve --store late/store
    waits serve --store other --heads-dir late
    "$GOBLIN" init other --size 32M >log && echo value | "$GOBLIN" put other key - || exit 1
    INVOCATION_ID=1 starts serve --store other --heads-dir late --degraded
    [ -z "$(ls -A late)" ] || die "--degraded has written $(ls -A late) in place of a drive"
    waits serve --store late/store --degraded
    waits serve --store other,late --store-size 64M --degraded
    waits memcached -u root -l 127.0.0.1 -o "ext_path=$work/late/store:64M"
    waits serve --store bound
    if "$GOBLIN" cluster init --help >/dev/null 2>&1; then
        waits cluster start late/node --hosts 127.0.0.1 --id 1 --size 128M --memory 64M
    fi
    mount --bind users/cache bound && mount -t tmpfs hidden users || exit 1
    INVOCATION_ID=1 starts serve --store bound --store-size 16M
    umount bound users /etc/fstab
else
    skip_part 'late drives: there is no /etc/fstab to replace'
fi

# A cache grows onto a drive that has replaced a lost one.
starts serve --store old,lost --store-size 32M
rm -r lost && mkdir lost
starts serve --store old,lost --store-size 64M

# The advice for a store of another size works as it is written.
"$GOBLIN" init 'a store' --size 32M --mode store >log || exit 1
timeout 60 "$GOBLIN" serve --store 'a store' --store-size 64M 2>log && die 'a store was resized'
eval "\"\$GOBLIN\" $(grep -o 'resize --size.*' log)" >/dev/null || die "the advice: $(cat log)"

# A name has one address on more lines than a server has listeners.
printf '127.0.0.1 web%s twice\n' {1..40} >hosts
mount --bind hosts /etc/hosts || exit 1
export RESOLV_MULTI=on
serve=(serve --store s --store-size 32M --http twice:8001 --memcache twice:0 --admin twice:8002)
"$GOBLIN" "${serve[@]}" --check-config || die 'the check of a repeated address'
starts "${serve[@]}"
[ "$(wc -l <ports)" -eq 3 ] || die "listeners: $(cat ports)"
if "$GOBLIN" cluster init --help >/dev/null 2>&1; then
    "$GOBLIN" cluster init node --id 1 --name n --size 128M --member 1=twice:8003,twice:8004 || die init
    starts serve --cluster node --grpc twice:8004 --http twice:8001
fi

both_refuse() { # text, options
    for check in --check-config --quiet; do
        timeout 60 "$GOBLIN" serve "${@:2}" $check 2>log && die "$* $check passed"
        grep -q "$1" log || die "$* $check: $(cat log)"
    done
}

printf '127.0.1.%s many\n' {1..20} >>hosts
both_refuse 'at most 32' --store s --http many:8001 --memcache many:8002
mkdir small && mount -t tmpfs -o size=2M none small || exit 1
both_refuse 'No space' --store small/s --store-size 1G
mount -o remount,size=64M small && "$GOBLIN" init a,small/b --size 32M --mode store || exit 1
mount -o remount,ro small || exit 1
both_refuse small/b --store a,small/b

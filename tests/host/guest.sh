#!/usr/bin/env bash
# Tests Goblin's Debian package under systemd, by doing what an operator would do.
#
# run.sh boots a virtual machine three times, and runs this script there as root. STEP names the
# function for the present boot:
#
#   upgrade     installs the last release (last.deb), stores data, and upgrades to new.deb
#   reboot      checks the start at boot, an address and a drive that appear late, and a memory limit
#   power_cut   checks that acknowledged writes have survived, and then more cases of late drives
#
# The package has two services: `goblin`, here called the cache, and `goblin-node`, a cluster node.
# The cache serves Redis on a Unix socket, and the node serves HTTP on another. run.sh reads this
# script's output: "passed: STEP" reports success, and "cut the power" makes it kill the machine.
set -eEuo pipefail
[ -n "${STEP:-}" ] && cd /test || exit 2
trap 'echo "FAILED: line $LINENO: $BASH_COMMAND"; journalctl --no-pager -n 30 -u "goblin*"; sleep 1' ERR
cache=(--server 127.0.0.1:8080)
node=(--server /run/goblin/node.sock)
mounts=(var-cache-goblin.mount var-lib-goblin.mount)

eventually() { # command...
    local deadline=$((SECONDS + 120))
    until "$@" 2>/dev/null; do
        [ $SECONDS -lt $deadline ] || return 1
        sleep 0.5
    done
}

holds() { # key, value, server...
    [ "$(goblin get "${@:3}" "$1")" = "$2" ]
}

has_restarted() { # times, [unit]
    [ "$(systemctl show -P NRestarts "${2:-goblin}")" -ge "$1" ]
}

both_serve() {
    eventually holds old 0.5 "${cache[@]}"
    eventually holds old node "${node[@]}"
    [ "$(redis-cli -s /run/goblin/redis.sock eval 'return cjson.encode({bit.bor(1, 2)})' 0)" = '[3]' ]
}

upgrade() {
    echo 'the last release runs both units'
    dpkg -i last.deb >/dev/null
    printf '%s\n' 'http = 127.0.0.1:8080' 'redis = /run/goblin/redis.sock' 'memory = 64M' \
        >>/etc/goblin/serve.ini
    systemctl restart goblin
    echo 0.5 | goblin put "${cache[@]}" old -
    install -d -o goblin -m 700 /var/lib/goblin
    runuser -u goblin -- goblin cluster init /var/lib/goblin/node --id 1 --size 128M --memory 64M \
        --member 1=127.0.0.1:5254,127.0.0.1:50055 >/dev/null
    printf '%s\n' 'cluster = /var/lib/goblin/node' 'memory = 64M' 'grpc = 127.0.0.1:50055' \
        'http = /run/goblin/node.sock' >/etc/goblin/node.ini
    systemctl --quiet enable --now goblin-node
    echo node | goblin put "${node[@]}" old -

    echo 'an upgrade keeps both stores'
    dpkg --force-confold -i new.deb >/dev/null
    both_serve

    echo "neither unit removes the other's socket"
    systemctl restart goblin-node
    both_serve
    systemctl restart goblin
    both_serve

    echo "the service's user checks both files"
    runuser -u goblin -- goblin serve --config /etc/goblin/serve.ini --check-config
    runuser -u goblin -- goblin serve --config /etc/goblin/node.ini --check-config

    echo 'both reload'
    systemctl reload goblin goblin-node
    both_serve

    echo 'the cache starts again after a kill'
    systemctl kill --signal=KILL goblin
    eventually has_restarted 1
    both_serve
}

late_address() {
    echo 'the cache waits for an address'
    echo GOBLIN_HTTP=192.0.2.1:8080 >>/etc/default/goblin
    systemctl restart --no-block goblin
    eventually has_restarted 7
    ip address add 192.0.2.1/32 dev lo
    eventually holds old 0.5 --server 192.0.2.1:8080
    sed -i /^GOBLIN_HTTP=/d /etc/default/goblin
}

late_drive() {
    echo 'and for a drive, in whose place it creates nothing'
    systemctl stop goblin
    install -d -o goblin -m 700 /srv/goblin
    echo '/dev/vdb /srv/goblin ext4 noauto 0 0' >>/etc/fstab
    mount /srv/goblin
    chown goblin /srv/goblin
    runuser -u goblin -- goblin init /srv/goblin --size 512M --mode store >/dev/null
    umount /srv/goblin
    printf '%s\n' 'store = /srv/goblin' 'durability = synced' >>/etc/goblin/serve.ini
    printf '%s\n' '[Service]' ReadWritePaths=/srv/goblin MemoryMax=128M MemorySwapMax=0 |
        install -D -m 644 /dev/stdin /etc/systemd/system/goblin.service.d/override.conf
    systemctl daemon-reload
    systemctl start --no-block goblin
    eventually has_restarted 2
    [ -z "$(ls -A /srv/goblin)" ]
    journalctl -u goblin | grep '/srv/goblin is not mounted' >/dev/null
    mount /srv/goblin
    eventually curl -fso /dev/null 127.0.0.1:8080/readyz
    sed -i s/noauto/nofail/ /etc/fstab
}

memory_limit() {
    echo 'it stores more than its memory limit, and stays up'
    local pid
    pid=$(systemctl show -P MainPID goblin)
    [ "$(</sys/fs/cgroup/system.slice/goblin.service/memory.max)" -eq $((128 << 20)) ]
    head -c 4M /dev/urandom >value
    curl -fZ --no-progress-meter --parallel-max 8 -T value '127.0.0.1:8080/large[1-40]'
    curl -fsS 127.0.0.1:8080/large1 | cmp - value
    [ "$(systemctl show -P MainPID goblin)" = "$pid" ]
    grep -qx 'oom_kill 0' /sys/fs/cgroup/system.slice/goblin.service/memory.events
}

reboot() {
    echo 'both start after a reboot'
    both_serve
    late_address
    late_drive
    memory_limit
    sync
    echo synced | goblin put "${cache[@]}" last -
    echo replicated | goblin put "${node[@]}" last -
    printf '%s\n' 'passed: reboot' 'cut the power'
    sleep infinity
}

# /srv/late is a link to the sources of two bind mounts. Those in /srv/absent are files, and fail.
late_own_drives() {
    echo 'both wait for the drives of their own directories, and do not use the stores below them'
    systemctl stop goblin
    umount /srv/goblin
    mkdir -p /srv/absent /srv/present/cache
    touch /srv/absent/{cache,lib}
    cp -a /var/lib/goblin /srv/present/lib
    ln -s absent /srv/late
    printf '/srv/late/%s /var/%s/goblin none bind,nofail 0 0\n' cache cache lib lib >>/etc/fstab
    systemctl daemon-reload
    start_without_drives
    ln -sfn present /srv/late
    eventually curl -fso /dev/null 127.0.0.1:8080/readyz
    [ -e /srv/present/cache/GOBLIN ]
    eventually holds last replicated "${node[@]}"
    mountpoint -q /var/lib/goblin
}

start_without_drives() {
    for unit in goblin goblin-node; do
        if systemctl start $unit 2>/dev/null; then false; fi
    done
    eventually has_restarted 2
    eventually has_restarted 2 goblin-node
}

stay_stopped() {
    systemctl start "${mounts[@]}"
    sleep 5 # more than RestartSec
    for unit in goblin goblin-node; do
        [[ $(systemctl show -P ActiveState $unit) =~ ^(inactive|failed)$ ]]
    done
}

stopped_units() {
    echo 'a stopped unit stays stopped when its drive is mounted'
    systemctl stop goblin goblin-node
    systemctl stop "${mounts[@]}"
    stay_stopped

    echo 'also if it was waiting for that drive'
    systemctl stop "${mounts[@]}"
    ln -sfn absent /srv/late
    start_without_drives
    systemctl stop goblin goblin-node
    ln -sfn present /srv/late
    systemctl reset-failed
    stay_stopped
}

power_cut() {
    echo 'a power cut loses no acknowledged write'
    eventually holds last synced "${cache[@]}"
    eventually holds last replicated "${node[@]}"
    curl -fsS 127.0.0.1:8080/large40 | cmp - value

    echo 'the units create their user, as they must after make install'
    systemctl stop goblin goblin-node goblin-user
    goblin check /srv/goblin 2>&1 | tail -n 1
    userdel goblin
    sed -i '/^store =/d' /etc/goblin/serve.ini
    systemctl start goblin
    holds old 0.5 "${cache[@]}"

    late_own_drives
    stopped_units
}

"$STEP"
echo "passed: $STEP"

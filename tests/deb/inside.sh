#!/usr/bin/env bash
# The life of the Debian packages on a host: install, use, upgrade, remove, purge. run.sh runs this
# as root in a container of its own, with the packages in /test.
set -eEuo pipefail
[ -e /run/systemd/container ] && cd /test || exit 2
trap 'echo "FAILED: line $LINENO: $BASH_COMMAND"; tail -n 20 apt.log; journalctl -n 30 -u "goblin*"' ERR
export DEBIAN_FRONTEND=noninteractive
server=(--server 127.0.0.1:8080)

apt() {
    apt-get -y "$@" >apt.log 2>&1
}

state() { # unit
    systemctl show --value -p UnitFileState -p ActiveState "$1" | sort | xargs
}

pid() { # unit
    systemctl show --value -p MainPID "$1"
}

serves() { # the value of the key "greeting"
    [ "$(goblin get "${server[@]}" greeting)" = "$1" ]
}

echo 'the server starts, unprivileged and on loopback only'
apt install ./goblin_*.deb
[ "$(state goblin)" = 'active enabled' ]
[ "$(state goblin-node)" = 'disabled inactive' ]
[ "$(stat -c %U "/proc/$(pid goblin)")" = goblin ]
listening=$(awk '$4 == "0A" { print $2 }' /proc/net/tcp /proc/net/tcp6 | sort -u | xargs)
[ "$listening" = '0100007F:1F90 0100007F:2BCB' ] # 127.0.0.1:8080 and :11211
echo hello | goblin put "${server[@]}" greeting -
serves hello
goblin-bench --help >/dev/null
for file in man/man1/goblin{,-bench}.1.gz bash-completion/completions/goblin{,-bench}; do
    [ -s "/usr/share/$file" ]
done

echo 'it reads /etc/goblin/serve.ini'
echo 'http = 127.0.0.1:8081' >>/etc/goblin/serve.ini
systemctl restart goblin
server=(--server 127.0.0.1:8081)
serves hello

echo 'a cluster node runs without libraft0'
[ -z "$(find /usr/lib -name 'libraft*')" ]
install -d -o goblin -m 700 /var/lib/goblin
runuser -u goblin -- goblin cluster init /var/lib/goblin/node --id 1 --size 128M --memory 64M \
    --member 1=127.0.0.1:5254,127.0.0.1:50055
# The peer certificates are not needed on loopback, and the cache has the memcached port.
sed -i -e 's/^memory = .*/memory = 64M/' -e '/^memcache/d' -e '/^\[peer\]/,$d' /etc/goblin/node.ini
systemctl enable --now goblin-node
echo replicated | goblin put --server 127.0.0.1:8080 greeting -

echo 'an upgrade restarts the cache, leaves the node running, and keeps options and data'
cache=$(pid goblin) node=$(pid goblin-node)
apt install ./next/goblin_*.deb
[ "$(pid goblin)" != "$cache" ]
[ "$(pid goblin-node)" = "$node" ]
[ "$(state goblin-node)" = 'active enabled' ]
serves hello

echo 'removal stops both, and keeps options and data'
apt remove goblin
[ ! -e "/proc/$node" ]
[ "$(systemctl is-active goblin || true)" = inactive ]
apt install ./goblin_*.deb
serves hello

echo 'purging removes the options and keeps the data'
apt purge goblin
[ ! -e /etc/goblin ]
[ ! -e /etc/default/goblin ]
[ -s /var/lib/goblin/node/data/GOBLIN ]
apt install ./goblin_*.deb
server=(--server 127.0.0.1:8080)
serves hello
systemctl stop goblin
rm -r /var/cache/goblin
[ -z "$(find /var/cache -name GOBLIN)" ]
sed -i -e 's/^memory = .*/memory = 64M/' -e '/^\[peer\]/,$d' /etc/goblin/node.ini
systemctl start goblin-node
serves replicated
apt purge --autoremove goblin

echo "the README's example builds: shared, static and with CMake"
apt install ./libgoblin*.deb gcc libc6-dev pkg-config cmake make
for package in libgoblin0 libgoblin-client0; do # their users depend on one minor release
    dpkg-query --control-show $package shlibs | grep -E " $package \(>= [0-9.]+\), $package \(<< [0-9.]+~\)$"
done
read -ra shared <<<"$(pkg-config --cflags --libs goblin)"
read -ra static <<<"$(pkg-config --static --cflags --libs goblin)"
cc hello.c "${shared[@]}" -o shared
cc -static hello.c "${static[@]}" -o static
cat >CMakeLists.txt <<'END'
cmake_minimum_required(VERSION 3.16)
project(app C)
find_package(goblin REQUIRED)
add_executable(hello hello.c)
target_link_libraries(hello PRIVATE goblin::goblin)
add_executable(client /usr/share/doc/libgoblin-dev/examples/cluster_client.c)
target_link_libraries(client PRIVATE goblin::client)
END
cmake -B build >/dev/null
cmake --build build >/dev/null

echo 'and runs with the library package alone'
apt-mark manual libgoblin0 >/dev/null
apt purge --autoremove libgoblin-dev libgoblin-client0 gcc libc6-dev pkg-config cmake make
for program in ./shared ./static build/hello; do
    [ "$($program)" = hello ]
done
echo 'all checks passed'

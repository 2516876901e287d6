#!/usr/bin/env bash
# scripts/bootstrap asks for only what a target needs, and prints its plan before it changes anything.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"

# A Debian host without packages, on which the user is not root and sudo only prints its command.
fresh bin
for tool in bash awk env; do
    ln -s "$(command -v "$tool")" "$root/bin"
done
stub() { # name, body
    printf '#!/bin/sh\n%s\n' "$2" >"$root/bin/$1"
    chmod +x "$root/bin/$1"
}
stub apt-get 'exit 1'
# shellcheck disable=SC2016 # the stub expands it
stub apt-cache 'echo "Package: $2"'
stub dpkg-query 'exit 1'
stub id 'echo 1000'
stub sudo 'echo "sudo $*" >&2; case "$*" in *tee*) while read -r _; do :; done ;; esac'
bootstrap() {
    PATH=$root/bin "$house/scripts/bootstrap" "$@" >"$root/out" 2>&1 </dev/null
}
lacks() { # pattern
    ! grep -E -- "$1" "$root/out"
}

bootstrap --dry-run format
passes 'format needs only clang-format' grep -q 'dependencies: clang-format$' "$root/out"
passes 'a dry run changes nothing' lacks '^sudo'
bootstrap --dry-run check
passes 'check needs shellcheck' grep -qw shellcheck "$root/out"
passes 'check needs no test tools' lacks 'cmocka|clang-tidy|chromium'
bootstrap test
passes 'test needs cmocka' grep -q '^sudo .* install .*libcmocka-dev' "$root/out"
passes 'test needs nothing large' lacks 'clang|llvm|chromium|php|varnish|nginx|rocksdb|nbdkit'
sed '/^sudo/,$d' "$root/out" >"$root/plan"
passes 'the packages are named first' grep -q libcmocka-dev "$root/plan"
[ -e /usr/sbin/policy-rc.d ] || passes 'and so is policy-rc.d' grep -q policy-rc.d "$root/plan"
passes 'and libraft' grep -q 'libraft-dev 0.22.1 .*(optional)' "$root/plan"

# Everything is installed but libraft, and apt-get cannot get it.
stub dpkg-query 'echo installed'
passes 'build goes on without libraft' bootstrap build
passes 'and says so' grep -q 'without cluster support' "$root/out"
bootstrap test-all || echo refused >>"$root/out"
passes 'test-all does not' grep -qx refused "$root/out"

# Another distribution, where nothing can be installed.
rm "$root/bin/apt-get"
bootstrap build || true
passes 'build names what it needs' grep -q liburing-dev "$root/out"
passes 'but neither Lua nor libsystemd' lacks 'lua|systemd'
bootstrap test || true
passes 'the tests need those' grep -q 'libsystemd-dev liblua5.1-0-dev lua-cjson lua-bitop' "$root/out"

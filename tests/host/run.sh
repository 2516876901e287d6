#!/usr/bin/env bash
# Tests Goblin's Debian package in a virtual machine with a stock Debian and systemd.
#
#     tests/host/run.sh PACKAGE [PACKAGE_OF_THE_LAST_RELEASE]
#
# The script builds a disk image with both packages, and boots it three times under qemu, without a
# network. At each boot, guest.sh runs one step inside the machine: an upgrade from the last
# release, the checks after a reboot, and the checks after a power cut. The guest reports over a
# serial port. When it prints "cut the power", this script kills qemu.
#
# It needs root, but no KVM. Without a second package, it builds one from the git history.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/lib/debian.sh
. "$here/../lib/debian.sh"
package=${1:?usage: tests/host/run.sh PACKAGE [PACKAGE_OF_THE_LAST_RELEASE]}
last_release=28840035 # 0.5
qemu=
scratch host "[ -z \"\$qemu\" ] || kill -KILL \$qemu"
root=$work/root

last=${2:-}
if [ -z "$last" ]; then
    mkdir "$work/last"
    git -C "$here/../.." archive $last_release | tar -x -C "$work/last"
    quietly "$work/last/scripts/build-deb"
    last=$(echo "$work"/last/build/deb/goblin_*.deb)
fi

# shellcheck source=/dev/null
bootstrap_debian "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$root"
install -D "$here/guest.sh" "$root/test/guest.sh"
cp "$package" "$root/test/new.deb"
cp "$last" "$root/test/last.deb"
install -D -m 644 /dev/stdin "$root/etc/initramfs-tools/conf.d/test" <<<MODULES=list
printf '%s\n' virtio_pci virtio_blk ext4 |
    install -D -m 644 /dev/stdin "$root/usr/share/initramfs-tools/modules.d/test"
apt=(chroot "$root" env DEBIAN_FRONTEND=noninteractive apt-get -y --no-install-recommends
    -o DPkg::Options::=--force-unsafe-io)
quietly "${apt[@]}" install linux-image-cloud-amd64 systemd-sysv udev dbus iproute2 curl redis-tools
for deb in last new; do
    quietly "${apt[@]}" satisfy "$(dpkg-deb --field "$root/test/$deb.deb" Depends)"
done
cat >"$root/etc/systemd/system/test.service" <<'END'
[Unit]
Wants=multi-user.target
After=multi-user.target
FailureAction=poweroff-immediate
SuccessAction=reboot

[Service]
Type=oneshot
ExecStart=/test/guest.sh
StandardOutput=file:/dev/ttyS1
END
quietly mkfs.ext4 -d "$root" "$work/root.img" 4G
quietly mkfs.ext4 "$work/drive.img" 1G

# The guest's clock counts instructions, so that a busy host causes no timeout in it.
for step in upgrade reboot power_cut; do
    : >"$work/output"
    qemu-system-x86_64 -accel tcg -icount shift=0 -cpu Nehalem -m 1024 -nodefaults -nic none \
        -display none -no-reboot -device virtio-rng-pci \
        -kernel "$root"/boot/vmlinuz-* -initrd "$root"/boot/initrd.img-* \
        -append "root=/dev/vda rw console=ttyS0 quiet panic=-1 mitigations=off no_timer_check \
            cryptomgr.notests systemd.unit=test.service systemd.mask=getty.target \
            systemd.mask=timers.target systemd.setenv=STEP=$step" \
        -drive "file=$work/root.img,if=virtio,format=raw" \
        -drive "file=$work/drive.img,if=virtio,format=raw" \
        -serial "file:$work/console" -serial "file:$work/output" &
    qemu=$!
    tail -n +1 -f --pid=$qemu "$work/output" &
    deadline=$((SECONDS + 1800))
    while kill -0 $qemu 2>/dev/null; do
        if grep -q '^cut the power' "$work/output" || [ $SECONDS -gt $deadline ]; then
            kill -KILL $qemu
        fi
        sleep 1
    done
    wait
    qemu=
    grep -q "^passed: $step" "$work/output" || die "$step: $(tail -n 20 "$work/console")"
done
echo 'all checks passed'

#!/bin/sh
# Boots Debian's kernel in QEMU, with a BMC on its system interface. The guest takes over this host's name, files and
# cluster address. QEMU's own BMC has no LAN settings, so ipmi_sim is behind it, and reports the address in the file
# `address`. The guest creates the file `booted`, and starts its daemon once the file `start` exists.
set -eu
kernel=/var/cache/systole-tests/linux-image-amd64
cd /var/lib/lab

mac=$(ip -brief link show eth0 | awk '{ print $3 }')
address=$(ip -brief -4 address show eth0 | awk '{ print $3 }')
ip address flush dev eth0
ip link set eth0 address 02:78:00:00:00:01
ip link add both up type bridge
ip tuntap add guest mode tap
for link in eth0 guest; do ip link set $link master both up; done

cat >lan.conf <<END
name "bmc"
set_working_mc 0x20
  startlan 2
    addr 127.0.0.1 623
    priv_limit admin
    guid a123456789abcdefa123456789abcdef
    lan_config_program "/bin/sh $PWD/settings.sh"
  endlan
  serial 15 127.0.0.1 9002 codec VM
END
cat >settings.sh <<END
[ "\$*" != "get ip_addr" ] || echo "ip_addr:\$(cat $PWD/address)"
END
cat >bmc.emu <<END
mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr
sel_enable 0x20 1000 0x0a
mc_enable 0x20
END
mkdir -p state initrd/root
ipmi_sim -n -c lan.conf -f bmc.emu -s state </dev/null &
echo $! >bmc.pid

modules="virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci failover net_failover virtio_net
    netfs fscache 9pnet 9pnet_virtio 9p ipmi_msghandler ipmi_si ipmi_devintf"
for module in $modules; do
    find $kernel/lib/modules -name "$module.ko" -exec cp {} initrd \;
done
cp /usr/bin/busybox initrd
cat >initrd/init <<END
#!/busybox sh
set -e
modules="$modules"
for module in \$modules; do /busybox insmod /\$module.ko; done
/busybox mount -t 9p -o trans=virtio,msize=512000,cache=loose,ro root /root
/busybox mount -t 9p -o trans=virtio lab /root$PWD
/busybox mount -t devtmpfs dev /root/dev
exec /busybox switch_root /root /bin/sh -e $PWD/guest.sh
END
chmod +x initrd/init
(cd initrd && find . | busybox cpio -o -H newc) >initrd.cpio

cat >guest.sh <<END
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
mount -n -t proc proc /proc
mount -n -t sysfs sys /sys
for place in /run /var/lib/pacemaker /var/lib/corosync /var/log; do mount -n -t tmpfs new \$place; done
hostname $(hostname)
ip link set lo up
ip address add $address dev eth0
ip link set eth0 up
until [ -e /dev/ipmi0 ]; do sleep 0.2; done
touch $PWD/booted
until [ -e $PWD/start ]; do sleep 0.2; done
$(readlink -f "$(command -v systole)") daemon
END

exec qemu-system-x86_64 -m 1024 -nodefaults -display none -no-reboot -serial stdio \
    -kernel $kernel/boot/vmlinuz-* -initrd initrd.cpio -append "console=ttyS0 quiet panic=-1 mitigations=off" \
    -virtfs local,path=/,mount_tag=root,security_model=none,multidevs=remap,readonly=on \
    -virtfs "local,path=$PWD,mount_tag=lab,security_model=none" \
    -netdev tap,id=net,ifname=guest,script=no,downscript=no -device "virtio-net-pci,netdev=net,mac=$mac,romfile=" \
    -chardev socket,id=link,host=127.0.0.1,port=9002,reconnect=1 \
    -device ipmi-bmc-extern,id=bmc,chardev=link -device isa-ipmi-kcs,bmc=bmc </dev/null

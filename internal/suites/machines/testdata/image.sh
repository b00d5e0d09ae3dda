# Makes the disk of the machines, a Debian 12, in the current directory, with vmlinuz-K and initrd-K for the kernels
# K = 6.1 and 6.12. The packages come from this host's sources.
set -eu -o pipefail
packages=mount,iproute2,ethtool,kmod,procps,nftables,busybox-static,corosync,dlm-controld,gfs2-utils,sbd
mmdebstrap --quiet --variant=essential --include=$packages bookworm root $(ls /etc/apt/sources.list.d/debian.sources 2>/dev/null)
apt-get download $(apt-cache depends linux-image-amd64 linux-image-6.12-amd64 | awk '/Depends: linux-image/ {print $2}')
for deb in linux-image-*.deb; do # unpacked and not installed, because Debian's own initrd takes minutes to make and to boot
	dpkg-deb --fsys-tarfile "$deb" |
		tar -x -C root --keep-directory-symlink --exclude='*/'{drivers/gpu,drivers/media,sound,wireless}
done
mkdir root/share root/data

for kernel in 6.1 6.12; do
	release=$(basename root/lib/modules/$kernel.*)
	mv "root/boot/vmlinuz-$release" vmlinuz-$kernel
	depmod -b root "$release"
	mkdir -p boot/new boot/dev
	cp root/bin/busybox boot
	{
		echo '#!/busybox sh'
		echo '/busybox mount -t devtmpfs dev /dev'
		modprobe -d root -S "$release" --show-depends -a virtio_pci virtio_blk crc32c_generic ext4 |
			awk '/^insmod/ && !seen[$2]++ {print $2}' | while read -r module; do
			xz -dcf "$module" >"boot/$(basename "$module" .xz)"
			echo "/busybox insmod /$(basename "$module" .xz)"
		done
		echo '/busybox mount -t ext4 /dev/vda /new && /busybox mount -t ext4 -r /dev/vdb /new/share'
		echo 'exec /busybox switch_root /new /bin/bash /share/init.sh'
	} >boot/init
	chmod +x boot/init
	(cd boot && find . | ./busybox cpio -o -H newc) >initrd-$kernel
	rm -r boot
done
mke2fs -q -t ext4 -d root root.img 2G
rm -r root linux-image-*.deb

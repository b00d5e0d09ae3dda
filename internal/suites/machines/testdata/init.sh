# Process 1 of a machine. It ends in a shell that talks with the test through a serial port.
export PATH=/share:/usr/sbin:/usr/bin HOME=/root
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
ln -s /proc/self/fd /dev/fd
mkdir /dev/shm
for dir in /run /tmp /dev/shm; do mount -t tmpfs tmpfs $dir; done
mkdir /run/stampede /run/log
for module in virtio_console virtio_net e1000e vmxnet3; do modprobe $module; done # in the order of the cards' names
hostname "host$ID" # the kernel's command line sets ID
ip link set lo up
cd /share
until ls /dev/vport* &>/dev/null; do sleep 0.1; done
exec bash <>"$(ls /dev/vport*)" >&0

# Process 1 of a host, in new mount, pid, uts and ipc namespaces. It gives the host its own files, prints its process
# id as the machine knows it, and runs until its standard input ends.
#
#	sh boot.sh NAME DISK SHARED LIBRARIES
#
# DISK keeps the host's files across boots. SHARED is the same directory for all hosts of a cluster.
set -eu
read -r pid _ </proc/self/stat
mount -t proc proc /proc
echo "$1" >/proc/sys/kernel/hostname
for dir in /run /dev/shm; do
	mount -t tmpfs tmpfs $dir
done
mkdir -p /run/crm /run/resource-agents /run/corosync-qdevice /run/corosync-qnetd /run/shared /run/libraries
mount --bind "$3" /run/shared
mount --bind "$4" /run/libraries # where user hacluster can read them
mount --bind "$3/etc" /etc/corosync
mount --bind "$3/agents" /usr/lib/ocf/resource.d

mkdir -p "$2/lib/corosync" "$2/lib/pacemaker/cib" "$2/lib/pacemaker/cores" "$2/lib/pacemaker/pengine" "$2/log/pacemaker"
[ -e "$2/lib/pacemaker/cib/cib.xml" ] || cp "$3/cib.xml" "$2/lib/pacemaker/cib"
chown -R hacluster:haclient /run/crm "$2/lib/pacemaker" "$2/log/pacemaker"
mount --bind "$2/log" /var/log
mount --bind "$2/lib" /var/lib
echo "$pid"
cat # while the shell waits for it, the shell reaps orphans

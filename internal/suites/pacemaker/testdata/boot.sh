# Gives a host that has just booted the files that Pacemaker needs.
#
#	sh boot.sh DISK SHARED LIBRARIES
#
# DISK keeps the host's files across boots. SHARED is the same directory for all hosts of a cluster.
set -eu
mkdir -p /run/crm /run/resource-agents /run/corosync-qdevice /run/corosync-qnetd /run/shared /run/libraries
mount --bind "$2" /run/shared
mount --bind "$3" /run/libraries # where user hacluster can read them
chmod -R a+rX /run/libraries
mount --bind "$2/etc" /etc/corosync
mount --bind "$2/agents" /usr/lib/ocf/resource.d

mkdir -p "$1/lib/corosync" "$1/lib/pacemaker/cib" "$1/lib/pacemaker/cores" "$1/lib/pacemaker/pengine" "$1/log/pacemaker"
[ -e "$1/lib/pacemaker/cib/cib.xml" ] || cp "$2/cib.xml" "$1/lib/pacemaker/cib"
chown -R hacluster:haclient /run/crm "$1/lib/pacemaker" "$1/log/pacemaker"
mount --bind "$1/log" /var/log
mount --bind "$1/lib" /var/lib

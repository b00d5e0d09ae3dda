# Functions for the scripts that the tests run in a machine. ID is its number, from 1 to 3.

# spawn COMMAND...: starts a command in the background, with a log.
spawn() { "$@" &>>"/run/log/$1" & echo $! >"/run/$1.id"; }

# await COMMAND...: repeats a command until it succeeds. The limit only ends a test that hangs.
await() {
	local last=$((SECONDS + 240))
	until "$@" &>/run/awaited; do
		((SECONDS < last)) || { echo "waited in vain for: $*"; cat /run/awaited; return 1; }
		sleep 0.5
	done
}

# prints PATTERN COMMAND...: succeeds if the output of a command has a line that matches.
prints() { local out; out=$("${@:2}" 2>&1) || true; echo "$out"; grep -qE "$1" <<<"$out"; }

# address DEVICE [NET]: starts a device with the address 10.0.NET.ID.
address() {
	ip address add "10.0.${2:-0}.$ID/24" dev "$1"
	ip link set "$1" up
	await prints LOWER_UP ip link show "$1"
}

# counter NAME: prints one of the kernel's counters, such as UdpOutDatagrams.
counter() { nstat -asz "$1" | awk 'NR == 2 {print $2}'; }

# stop: ends the processes that spawn has started.
stop() {
	local file
	for file in /run/*.id; do
		[ -e "$file" ] || continue
		kill -9 "$(<"$file")" 2>/dev/null || true
		await test ! -e "/proc/$(<"$file")"
		rm "$file"
	done
}

# clean_up: undoes what a test has done.
clean_up() {
	local device
	stop
	if mountpoint -q /data; then umount /data; fi
	for device in $(ls /sys/class/net | grep -vE '^(lo|eth.|bonding_masters)$'); do ip link delete "$device" || true; done
	for device in eth{0,1,2,3}; do ip link set $device down; ip address flush $device; done
	rm -f /run/log/*
}

# daemon KIND: starts a daemon with that kind of socket at 10.0.0.ID, and waits for the other two. An emulated machine
# often stands still for longer than a few of the default heartbeats, which would make the others doubt its frames.
daemon() {
	STAMPEDE_HEARTBEAT=200ms STAMPEDE_BEACON=3s spawn stampede daemon --id "$ID" --insecure --detect 20s --socket "$1" \
		--bind "10.0.0.$ID:5501" --multicast 239.192.7.1:5500
	stampede wait --members 3 --timeout 5m
}

# has_socket PROGRAM KIND: succeeds if the log of a program says that it has opened that kind of socket.
has_socket() {
	local -A logged=([udp]='raw=false ring=false' [raw]='raw=true ring=false' [ring]='raw=false ring=true')
	prints "${logged[$2]}" grep opened "/run/log/$1"
}

# redis WORD...: prints the first line of the reply of this machine's kv to a command.
redis() {
	local reply
	{ echo "$*" >&3 && read -r reply <&3; } 3<>"/dev/tcp/10.0.0.$ID/6379" && echo "${reply%$'\r'}"
}

# cluster LAYER: starts stampede or corosync with two links, and waits until all three hosts are members.
cluster() {
	address eth0
	address eth2 1
	cp /share/corosync.conf /etc/corosync
	if [ "$1" = stampede ]; then
		echo /share/lib >/etc/ld.so.conf.d/0-stampede.conf && ldconfig
		spawn stampede daemon --corosync-conf /etc/corosync/corosync.conf
		await has_socket stampede udp
	else
		spawn corosync -f
	fi
	await prints '^Nodes: +3' corosync-quorumtool -s
}

# dlm FLAG...: starts dlm_controld without fencing. The links in /dev/misc are udev's work on other machines.
dlm() {
	modprobe -a dlm gfs2 sctp
	mount -t configfs configfs /sys/kernel/config
	mkdir /dev/misc && ln -s /dev/dlm{-control,-monitor,_plock} /dev/misc
	spawn dlm_controld --daemon_debug --enable_fencing 0 "$@"
	await prints 'quorate 1' dlm_tool status
}

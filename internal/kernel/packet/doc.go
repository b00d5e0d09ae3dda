// Package packet has the parts of a Linux packet socket (packet(7)) that carries UDP over IPv4: the headers
// of its frames, its receive ring, and the filters that divide arrivals between it and the UDP sockets.
// "Train" and "packet" mean what they mean in package sock.
package packet

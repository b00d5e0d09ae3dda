// Package wireshark has stampede.lua, which shows datagrams in Wireshark and tshark. Its Go code
// only tests that script, and makes sample.pcap, a capture with datagrams of each kind.
package wireshark

package batch

// SelfTestPattern returns what package sock sends to itself over the loopback interface, to learn what the kernel
// supports. No two of the datagrams into which it is cut are equal.
func SelfTestPattern(bytes int) []byte {
	b := make([]byte, bytes)
	for i := range b {
		b[i] = byte(i ^ i>>8 ^ i>>13)
	}
	return b
}

package packet

import (
	"net/netip"
	"testing"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// The VM of package bpf stands in for the kernel, and constants for what the kernel knows of the packet.
func TestRingFilterIgnoresARemovedVLANTag(t *testing.T) {
	const ifindex = 7
	own := netip.MustParseAddrPort("10.0.0.1:9")
	frame := make([]byte, 64)
	frame[frameIP], frame[frameIP+ipv4Fragment] = withoutOptions, dontFragment>>8
	frame[frameIP+ipv4Protocol], frame[frameUDP+3] = unix.IPPROTO_UDP, byte(own.Port())
	copy(frame[frameIP+ipv4Destination:], own.Addr().AsSlice())
	for name, c := range map[string]struct {
		present, tag uint32
		kept         bool
	}{
		"no tag":               {0, 0, true},
		"removed by Linux 6.1": {0, 5, true},
		"only a priority":      {1, 0xa000, true},
		"another VLAN":         {1, 4, false},
	} {
		known := map[bpf.Extension]uint32{
			bpf.ExtInterfaceIndex: ifindex, bpf.ExtProto: unix.ETH_P_IP,
			bpf.ExtVLANTagPresent: c.present, bpf.ExtVLANTag: c.tag,
		}
		program, _ := bpf.Disassemble(RingFilter(ifindex, netip.AddrPort{}, own, true))
		for i, step := range program {
			if e, ok := step.(bpf.LoadExtension); ok {
				program[i] = bpf.LoadConstant{Dst: bpf.RegA, Val: known[e.Num]}
			}
		}
		vm, err := bpf.NewVM(program)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := vm.Run(frame); err != nil || (n != 0) != c.kept {
			t.Errorf("%s: %d bytes are kept, %v", name, n, err)
		}
	}
}

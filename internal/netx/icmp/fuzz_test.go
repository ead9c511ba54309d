package icmp

import (
	"net/netip"
	"testing"
)

// FuzzReply: a datagram is the reply to a request only when it has its nonce.
func FuzzReply(f *testing.F) {
	key := [2 + nonceLen]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}
	four, six := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fe80::1")
	reply := request(four, key)
	reply[0] = echoReply4
	f.Add(reply, false, false)
	f.Add(append(append([]byte{0x45}, make([]byte, 19)...), reply...), true, false)
	f.Add(append([]byte{0x4f}, make([]byte, 20)...), true, false)
	reply6 := request(six, key)
	reply6[0] = echoReply6
	f.Add(reply6, false, true)
	f.Fuzz(func(t *testing.T, b []byte, raw, v6 bool) {
		addr := four
		if v6 {
			addr = six
		}
		if isReply(addr, raw, b, key) && (len(b) < headerLen+nonceLen || string(b[len(b)-nonceLen:]) != string(key[2:])) {
			t.Fatalf("%x was taken for a reply", b)
		}
	})
}

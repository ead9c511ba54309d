package kdump

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/haven-ha/haven"
)

// tokenPrefix starts both the kernel parameter and the datagram, which are the same text.
const tokenPrefix = "haven.kdump="

// Token returns the kernel parameter for the crash kernel of one boot. Sending it proves that this
// boot crashed, so a replay can only repeat what is true. The key is one of the agent's seal keys.
func Token(key []byte, host haven.HostID, boot haven.BootID) string {
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "haven kdump 1 %q %q", host, boot)
	return fmt.Sprintf("%s%s:%x", tokenPrefix, host, mac.Sum(nil)[:16])
}

// tokenHost returns the host that a datagram with a token names.
func tokenHost(data []byte) (haven.HostID, bool) {
	rest, isToken := strings.CutPrefix(string(data), tokenPrefix)
	host, _, complete := strings.Cut(rest, ":")
	return haven.HostID(host), isToken && complete
}

func validToken(data []byte, keys [][]byte, host haven.HostID, boot haven.BootID) bool {
	for _, key := range keys {
		if hmac.Equal(data, []byte(Token(key, host, boot))) {
			return true
		}
	}
	return false
}

// isFenceKdumpMessage reports whether a datagram is that of fence_kdump_send: a magic number and a version, in
// the sender's byte order.
func isFenceKdumpMessage(data []byte) bool {
	const magic, version = 0x1B302A40, 1
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(data) == 8 && order.Uint32(data) == magic && order.Uint32(data[4:]) == version {
			return true
		}
	}
	return false
}

package fencing

import (
	"encoding/hex"
	"slices"
)

// Clean returns the GUID, or an empty one if it is a placeholder that identifies no system. Use it for GUIDs
// that did not come from NewGUID: an old version may have stored a placeholder.
func (g GUID) Clean() GUID {
	if slices.ContainsFunc(g.byteOrders(), isPlaceholder) {
		return ""
	}
	return g
}

// isPlaceholder reports whether firmware uses the UUID when it has no real one.
func isPlaceholder(uuid [16]byte) bool {
	switch hex.EncodeToString(uuid[:]) {
	case "00000000000000000000000000000000", "ffffffffffffffffffffffffffffffff", // "none" in SMBIOS
		"0102030405060708090a0b0c0d0e0f10",                                     // OpenBMC, until its inventory is up
		"03000200040005000006000700080009",                                     // AMI's example
		"12345678123456781234567812345678", "12345678123456789abccddeeff00000": // other examples that vendors ship
		return true
	}
	return false
}

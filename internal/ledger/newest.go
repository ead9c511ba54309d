//go:build !nextlevel

package ledger

// Newest is the newest level of the ledger that this program understands; see
// RaiseLevel.
const Newest = 8

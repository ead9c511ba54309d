//go:build nextlevel

package ledger

// Newest is one more than this program has. Programs built with this tag rehearse
// the next upgrade: test/upgrade runs them among those of today.
const Newest = 7

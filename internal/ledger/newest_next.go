//go:build nextlevel

package ledger

// Newest is one higher than in a normal build. The upgrade tests run such a build beside normal ones,
// to rehearse the next upgrade.
const Newest = 9

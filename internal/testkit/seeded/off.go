//go:build !seeded

package seeded

// Enabled reports whether this binary was built with the overlay.
const Enabled = false

// Run calls f. The seed has no effect in this build.
func Run(_ uint64, f func()) { f() }

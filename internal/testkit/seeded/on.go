//go:build seeded

package seeded

import "runtime"

// Enabled reports whether this binary was built with the overlay.
const Enabled = true

// Run calls f. A bubble that f starts depends only on seed. Concurrent calls wait for each other.
func Run(seed uint64, f func()) { runtime.RunSeeded(seed, f) }

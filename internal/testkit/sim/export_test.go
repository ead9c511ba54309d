package sim

import "math/rand/v2"

// StartBesideTarget begins the fault of that name for one VM.
func (c *Cluster) StartBesideTarget(n int) {
	startBesideTarget(c, rand.New(rand.NewPCG(1, 1)), nil, n)
}

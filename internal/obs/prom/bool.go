package prom

// Bool returns the value of a gauge for a condition: 1 or 0.
func Bool(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

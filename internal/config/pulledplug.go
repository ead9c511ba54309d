package config

// PulledPlugKey is the setting with which an operator accepts that a pulled plug needs them.
const PulledPlugKey = "fencing.pulled_plug"

// PlugPolicy says what the operator expects if a host loses power together with its BMC.
type PlugPolicy string

// The values of fencing.pulled_plug.
const (
	PlugRestart  PlugPolicy = "restart"
	PlugOperator PlugPolicy = "operator"
)

// IsZero leaves the default out of the section's fingerprint, which then equals that of a version without the key.
func (p PlugPolicy) IsZero() bool { return p != PlugOperator }

//go:build lab

package snmp

// inLab makes a missing program fail the test instead of skipping it.
const inLab = true

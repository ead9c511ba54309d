//go:build lab

package email

// inLab makes a missing program fail the test instead of skipping it.
const inLab = true

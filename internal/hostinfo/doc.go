// Package hostinfo groups what a host measures and remembers about itself: its load, uplinks, storage,
// failing disk requests, outgoing migrations and last sign of life.
//
// A package belongs here if it needs neither the configuration nor the ledger.
package hostinfo

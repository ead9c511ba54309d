// Package plain renders stored text in plain English.
//
// What the detector, the planner and the ledger write into the ledger or a recording is data: it
// is part of fingerprints, replays compare it, and older versions wrote it. So it is never
// reworded at its source. This package translates it for display, by typed fields where there
// are some and by tables of format strings elsewhere. Text that it does not know is returned
// with only its UUIDs and durations made readable.
//
// All functions are pure and safe for concurrent use.
package plain

// Package master does what only the master does. It receives reports, lets the recovery machine
// decide, commits the decisions, and carries them out.
//
// Its sub-packages fence hosts, call cloud managers and predict failovers. A part belongs here if it
// does the I/O of a recovery. The decisions themselves are in internal/recovery.
package master

// Package flight is the flight recorder. It records the detector's inputs and results step by step, so
// that they can be replayed (P9).
//
// A Tape runs in the detection loop. It encodes each input as numbers and keeps the differences, without
// I/O or locks. Its blocks are self-contained: each begins with the detector's state and a full input. A
// Recorder keeps the last minute of blocks in memory. On the master it writes one file per open incident,
// with the minute before it, the minute around each change of verdict, and a marker for each gap. It never
// blocks detection: what the disk does not accept in time is dropped, and the file records that (P8).
//
// A recording is a gzip file of JSON lines. Each block is a separate gzip member, so a truncated file is
// readable up to the cut. Replay runs it through the detector again, with the recorded settings or others.
// It compares verdicts, holds, evidence codes and numbers, but no sentences.
package flight

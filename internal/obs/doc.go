// Package obs sets up Haven's logging, and adapts the loggers of its libraries to slog.
//
//   - NewLog creates a program's logger, for systemd's journal or a terminal.
//   - HCLog gives Raft a logger that writes to a *slog.Logger.
//   - LineLogger parses the level-prefixed text lines that memberlist writes.
//   - Refusals logs refused clients.
//
// All of them demote repeated messages to the debug level, so that a lasting fault is logged once a
// minute, with a count.
package obs

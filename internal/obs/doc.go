// Package obs joins foreign logging to Haven's own.
//
//   - NewLog makes a program's log, for systemd's journal or for a terminal.
//   - HCLog gives Raft a logger that writes to a *slog.Logger.
//   - LineLogger takes the level-prefixed text lines that memberlist writes.
//   - Refusals tells of peers that are turned away.
//
// All of them demote what repeats: a fault that lasts an hour is told
// once a minute, with a count, and not ten times a second.
package obs

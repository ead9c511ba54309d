// Package storagebeat implements storage heartbeats, which show that a host is running without using the
// network. Each host writes a heartbeat to shared storage every interval, and reads those of others.
//
// A heartbeat is one record of RecordSize bytes, rewritten in place. A Monitor does the I/O for one store,
// and a Tracker, which is pure, evaluates the readings. A heartbeat advances when its sequence number
// changes. Its age is measured on the reader's monotonic clock, never on another host's. It is stale only
// while the reader sees other hosts' heartbeats advance on the same store. Everything else is unknown
// (P5): a torn, foreign, damaged or older record, a store that is unreadable or has a new identity, and a
// heartbeat that was never seen to advance.
//
// Each store's I/O runs in a child process (Child, ChildMain), because a system call on hung storage
// cannot be cancelled. A child that misses its deadline is killed and abandoned, and no other starts for
// that store until it has exited. So a hung store costs one process and one request, however long it
// hangs, and the agent keeps running (P8).
package storagebeat

// Package core groups the parts that make an agent a member of its cluster: the host list, Raft and
// the ledger, settings, network paths, notifications, and what is known about this host and the others.
//
// A part belongs here if the other groups build on it, and it neither evaluates hosts nor changes VMs.
package core

// Package host groups the parts that act on this host: they start, stop and migrate its VMs, guard
// starts by hand, restore its storage access, keep its gossip keys, and report to the master.
//
// A part belongs here if every agent does the work for its own host, whichever host is the master.
package host

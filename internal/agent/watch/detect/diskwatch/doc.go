// Package diskwatch checks, through a neighbour's own mounts, whether a host's VMs still write to their
// disks. An unreachable host that still writes is alive.
//
// A Tracker evaluates the readings of one observer, without I/O. It compares file attributes between two
// readings, and never a timestamp of the storage with the observer's clock. The first reading after the
// suspicion is the baseline: any later change is a write after the disconnect.
//
// A Reader gets the attributes in child processes, because a hung mount can block them.
package diskwatch

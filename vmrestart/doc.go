// Package vmrestart decides where and in which order VMs are restarted, and starts them.
//
// [Plan] chooses hosts and [Waves] the start order; neither does any I/O. [Executor] runs on each host
// and carries out the master's orders to start a VM. It writes an order to disk before it accepts it,
// confirms it with the master right before the start, and never starts a VM that may already be
// running.
package vmrestart

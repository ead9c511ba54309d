// Package block implements a heartbeat store on a shared block device without a file
// system, such as a LUN or a mapped RBD image. The layout is:
//
//	0        header: the store's identity, and the number and size of the slots
//	64 KiB   mailboxes for poison pills; they follow the slots if they do not fit here
//	512 KiB  scratch blocks for the test write of Check
//	1 MiB    one slot per host: the agent's record, then the helper's record
//	then     the store's vote, in a cluster of two hosts
//
// Each record has its own block, which is one physical sector and at least 4 KiB, so
// writing one record never touches another. All I/O bypasses the page cache.
//
// The ledger assigns each host a slot, and may reuse the slot of a removed host. After
// its first write, a host finds its slot by searching for its own record. That works
// in a cold start, before there is a master, and for the helper, which has no ledger.
package block

// Package haven has the types that the parts of Haven share: hosts, virtual machines, their disks,
// needs and policies, evidence, incidents and orders. It imports only the standard library, and
// does no I/O.
//
// docs/reference/concepts.md defines the terms. The rules P1 to P12 that comments refer to
// are in docs/dev/safety-rules.md.
package haven

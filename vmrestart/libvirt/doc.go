// Package libvirt is Haven's client for one host's libvirtd. It lists VMs, reads their
// definitions, and starts, stops and migrates them. It makes no recovery decisions. Package vmneeds
// uses it to check what a VM requires of a host, and package qemuproc finds the VMs' processes for it.
//
// libvirtd can hang for minutes, because it is stopped, its storage is dead, or a stuck job locks
// a domain. Each blocked call occupies one of its 20 workers. The design follows from that:
//
//   - There is a fixed number of connections, and each carries one call at a time. A caller returns
//     at its context's deadline, but the call keeps its connection until libvirtd answers or a hold
//     limit passes. This bounds the calls inside libvirtd however often Haven retries, and Haven
//     notices at once when libvirtd recovers.
//   - Inventory, probes, control calls and events use separate connections, so a hung start does
//     not block the inventory's connection.
//   - This package owns the net.Conn, and wraps it to check the framing and intercept events.
//     The client library has no deadlines, so closing the connection is the only way to end a call.
//     Each library object is used for one connection only.
//   - Events only trigger a poll. The state always comes from polling.
//
// A migration leaves the VM paused on the target, and a separate call resumes it. libvirt by itself
// lets both copies run if the target's final reply is lost (P1).
//
// A start without a reply yields ErrOutcomeUnknown, never a failure. On hung storage, a start has
// been seen to succeed minutes after its client gave up.
package libvirt

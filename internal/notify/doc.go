// Package notify delivers events to targets such as mail servers, SNMP managers and webhooks.
//
// [Queue] decides which events are sent, merged or dropped. It does no I/O. [Notifier] runs one
// goroutine and one queue for each target, so that a hung target delays neither the other targets nor
// the caller. The subpackages implement [Sender] for each protocol.
package notify

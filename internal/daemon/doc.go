// Package daemon groups what Haven's programs share, and what runs outside the agent: the helper,
// libvirt's hook, the heartbeat stores, flags, versions and the life cycle of a service.
//
// Nothing here imports the agent, so that haven-helper and haven stay small.
package daemon

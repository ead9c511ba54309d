// Package vmneeds lists what a VM requires of a host, for a start or a live migration, and checks such
// lists against this host. It also identifies the storage to which a VM writes. It reaches libvirtd only
// through a libvirt.Client, which bounds the calls.
package vmneeds

// Package libvirttest has what the tests of the libvirt adapter share: a fake libvirtd, a fake process
// table and small definitions. With the tag lab it also starts a real libvirtd. It does not import package
// libvirt, whose own tests use it.
package libvirttest

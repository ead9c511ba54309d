// Package platforms tests the clients of the cloud managers. Both pass one conformance test
// against a fake. With the build tag openstack, the same tests run against a real Nova,
// which also shows that the fake behaves like it.
package platforms

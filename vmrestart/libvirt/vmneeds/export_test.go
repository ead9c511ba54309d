package vmneeds

import (
	"testing"

	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// FileTable is for tests outside the package.
type FileTable = fileTable

// NewTestClient returns a client of a fake daemon that has no VMs.
func NewTestClient(t *testing.T) *libvirt.Client {
	t.Helper()
	_, c := fakeHost(t)
	return c
}

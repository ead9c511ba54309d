package libvirt

import "testing"

// FileTable is for tests outside the package.
type FileTable = fileTable

// NewTestClient returns a client of a fake daemon that has no VMs.
func NewTestClient(t *testing.T) *Client {
	t.Helper()
	_, c := fakeHost(t)
	return c
}

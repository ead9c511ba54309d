package lab

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// A main thread that stayed in a host's namespace would hide the test's own sockets from /proc/net.
func TestMainThreadNeverEntersANamespace(t *testing.T) {
	for range 1000 {
		onMain := false
		err := inNetns("/proc/self/ns/net", func() error {
			onMain = unix.Gettid() == unix.Getpid()
			return nil
		})
		switch {
		case errors.Is(err, unix.EPERM):
			t.Skip("entering a network namespace needs root")
		case err != nil:
			t.Fatal(err)
		case onMain:
			t.Fatal("the main thread entered the namespace")
		}
	}
}

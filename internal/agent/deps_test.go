package agent

import (
	"reflect"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/world"
)

// AttachFakeHost is fakehost.Attach. TestMain sets it, because that package imports this one.
var AttachFakeHost func(*Deps, *world.Machine)

func wantMissing(t *testing.T, d Deps, names string) {
	t.Helper()
	a, err := New(d)
	if err == nil {
		t.Fatalf("the agent starts without %s; closing it: %v", names, a.Close())
	}
	if want := "the agent lacks dependencies: " + names; err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
}

func TestIncompleteHypervisorIsRefused(t *testing.T) {
	d := newDeps(t, 201)
	complete := *d.Hypervisor
	for field, value := range reflect.ValueOf(d.Hypervisor).Elem().Fields() {
		value.SetZero()
		wantMissing(t, d, "Hypervisor."+field.Name)
		*d.Hypervisor = complete
	}
}

func TestAllMissingDependenciesAreNamed(t *testing.T) {
	d := newDeps(t, 202)
	d.Room, d.Disks, d.Hypervisor = nil, nil, nil
	wantMissing(t, d, "Room, Disks, Hypervisor")
}

package agent

import (
	"reflect"
	"testing"
)

// A call without a handler would panic only when another agent first makes it.
func TestEveryPeerCallIsAnswered(t *testing.T) {
	a, err := New(newDeps(t, 97))
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	for field, endpoint := range reflect.ValueOf(a.peers).Elem().Fields() {
		if field.IsExported() && endpoint.Elem().FieldByName("Serve").IsNil() {
			t.Errorf("servePeers does not set %s", field.Name)
		}
	}
}

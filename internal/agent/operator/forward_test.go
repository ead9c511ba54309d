package operator

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

// P2: the audit log names the operator who made a request, also when a follower forwards it.
func TestRequestIsAttributedToItsCaller(t *testing.T) {
	tests := []struct {
		name   string
		call   api.Call
		by     string
		reason string
		want   string // empty: refused
	}{
		{name: "an operator", call: api.Call{By: "operator alice", Role: pki.RoleOperator}, want: "operator alice"},
		{name: "an operator in another name", call: api.Call{By: "operator alice", Role: pki.RoleOperator}, by: "bob", want: "operator alice"},
		{name: "an admin", call: api.Call{By: "admin alice", Role: pki.RoleAdmin}, want: "admin alice"},
		{name: "an admin in another name", call: api.Call{By: "admin alice", Role: pki.RoleAdmin}, by: "bob", want: "bob as admin alice"},
		{name: "root without a name", call: api.Call{By: api.ByLocal, Role: pki.RoleAdmin}, want: api.ByLocal},
		{name: "root with a name", call: api.Call{By: api.ByLocal, Role: pki.RoleAdmin}, by: "bob", want: "bob as " + api.ByLocal},
		{name: "root without a name, forwarded", call: api.Call{From: "kvm-02", By: api.ByLocal, Role: pki.RoleAdmin}, by: api.ByLocal, want: api.ByLocal},
		{name: "root with a name, forwarded", call: api.Call{From: "kvm-02", By: api.ByLocal, Role: pki.RoleAdmin}, by: "bob as " + api.ByLocal, want: "bob as " + api.ByLocal},
		{name: "forwarded without a name", call: api.Call{From: "kvm-02", By: "operator alice", Role: pki.RoleOperator}, want: "operator alice"},
		{name: "a name with a terminal's escape", call: api.Call{By: "admin alice", Role: pki.RoleAdmin}, by: "bob\x1b[2J"},
		{name: "a very long name", call: api.Call{By: "admin alice", Role: pki.RoleAdmin}, by: strings.Repeat("x", 1000)},
		{name: "a very long reason", call: api.Call{By: "admin alice", Role: pki.RoleAdmin}, reason: strings.Repeat("x", 60000)},
		{name: "a reason of two lines", call: api.Call{By: "admin alice", Role: pki.RoleAdmin}, reason: "a\nb"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			q := client.Act{By: tt.by, Reason: tt.reason}
			err := attributeRequest(&q, &tt.call)
			if (err == nil) != (tt.want != "") || err == nil && q.By != tt.want {
				t.Errorf("by %q, error %v, want %q", q.By, err, tt.want)
			}
		})
	}
}

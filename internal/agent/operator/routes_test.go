package operator

import (
	"reflect"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
)

// Every public route documents what it does, its request and its answer.
func TestRoutesAreDescribed(t *testing.T) {
	for _, r := range New(Deps{Peers: peer.New("", nil)}).API.Routes() {
		if r.Access == api.AccessHost {
			continue
		}
		if !strings.HasSuffix(r.Summary, ".") || r.Answer == nil || (r.Body != nil) != (r.MaxBytes > 0) {
			t.Errorf("route %q: want Summary, a sentence, Answer, and Body if it takes one", r.Pattern)
		}
		if isList := reflect.TypeOf(r.Answer).Kind() == reflect.Slice; isList != (r.Key != "") {
			t.Errorf("route %q: every list, and nothing else, has a Key: the field that tells its entries apart", r.Pattern)
		}
		for _, q := range r.Query {
			if q.Name == "" || !strings.HasSuffix(q.Description, ".") || q.Example == "" {
				t.Errorf("route %q: parameter %+v: want Name, About, a sentence, and Example", r.Pattern, q)
			}
		}
	}
}

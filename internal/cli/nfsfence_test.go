package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestNFSFenceRequest(t *testing.T) {
	env := func(sent string) func(string) string {
		return func(name string) string {
			return map[string]string{"SSH_ORIGINAL_COMMAND": sent, "SSH_CONNECTION": "10.0.1.11 40000 10.0.1.5 22"}[name]
		}
	}
	for sent, want := range map[string]string{
		"deny 10.0.1.12 ::ffff:10.0.1.12":   "deny  [10.0.1.12] <nil>",
		"status 10.0.1.11":                  "status  [10.0.1.11] <nil>",
		"admit --denial AB2 10.0.1.11":      "admit AB2 [10.0.1.11] <nil>",
		"":                                  "give deny, status or admit",
		"deny":                              "give deny, status or admit",
		"10.0.1.12 10.0.1.13":               "give deny, status or admit",
		"admit --denial AB2":                "give deny, status or admit",
		"deny --denial AB2 10.0.1.12":       "only for admit",
		"deny --export /srv 10.0.1.12":      "not an IP address",
		"deny 10.0.1.12 --mounted=%2Fa%20b": "deny  [10.0.1.12] <nil> [/a b]",
		"deny 10.0.1.12 --mounted=%2":       "absolute path",
		"admit 10.0.2.12":                   "not covered by --allow",
		"deny 10.0.1.12 10.0.1.11":          "that client is running",
	} {
		q := nfsFenceRequest{allow: []string{"10.0.1.0/24"}, ssh: true, timeout: time.Second}
		err := q.parse(nil, env(sent))
		if got := fmt.Sprintf("%s %s %v %v %v", q.action, q.denial, q.addrs, err, q.mounted); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", sent, got, want)
		}
	}
	q := nfsFenceRequest{ssh: true, timeout: time.Second}
	if err := q.parse(nil, env("deny 10.0.1.12")); err == nil || !strings.Contains(err.Error(), "needs --allow") {
		t.Errorf("--ssh without --allow: %v", err)
	}
	// A key that is limited to release-locks cannot deny.
	release := lockRequest{ssh: true, timeout: time.Second}
	if _, err := release.addresses(nil, env("deny 10.0.1.12")); err == nil {
		t.Error("release-locks accepted deny")
	}
}

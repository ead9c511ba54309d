package helper

import (
	"context"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/netx"
)

type answering string

func (a answering) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Status: "200 OK", Header: http.Header{}, Body: io.NopCloser(strings.NewReader(string(a)))}, nil
}

// For any response body, List returns either a list or an error, and the error's reason is bounded.
func FuzzList(f *testing.F) {
	f.Add(`{"count":2,"virtualmachines":["a","b"]}`)
	f.Add(`{"count":-1,"virtualmachines":[],"error":"libvirtd does not answer"}`)
	f.Add(`{"count":0,"virtualmachines":null}`)
	f.Add(`null`)
	f.Fuzz(func(t *testing.T, body string) {
		c := NewClient(netx.Real{}, nil, "haven", "secret")
		c.http.Transport = answering(body)
		names, err := c.List(context.Background(), netip.MustParseAddrPort("127.0.0.1:8080"))
		if err == nil && names == nil || err != nil && names != nil {
			t.Fatalf("%q: %v, %v", body, names, err)
		}
		for _, name := range names {
			if len(name) > 3*len(body) {
				t.Fatalf("%q names %q", body, name)
			}
		}
		if len(reason([]byte(body))) > 202 {
			t.Fatalf("%q has too many words", body)
		}
	})
}

// Any address that parseAddr accepts survives formatting and parsing again.
func FuzzAddress(f *testing.F) {
	for _, s := range []string{"10.0.0.11:8443", "[fe80::1]:8443", "fe80::1:8443", "::ffff:10.0.0.1:80", "fe80::1%eth0:80", ":", "host:1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		addr, err := parseAddr(s)
		if err != nil {
			return
		}
		if again, err := parseAddr(addr.String()); err != nil || again != addr {
			t.Fatalf("%q is %s, and that is %s, %v", s, addr, again, err)
		}
	})
}

// For any output of systemctl, parseUnit returns either a state or an error, and the description is short.
func FuzzUnit(f *testing.F) {
	f.Add("Id=havend.service\nLoadState=loaded\nActiveState=failed\nSubState=failed\nResult=signal\nStateChangeTimestamp=@1700000000\nMainPID=0\n")
	f.Add("ActiveState=unknown\nStateChangeTimestamp=@9223372036854775807\nMainPID=-4")
	f.Fuzz(func(t *testing.T, text string) {
		u, err := parseUnit(text)
		if (err == nil) == (u.Active == "") || u.MainPID < 0 {
			t.Fatalf("%+v, %v", u, err)
		}
		if s := u.String(); len(s) > 250 {
			t.Fatalf("%d octets: %q", len(s), s)
		}
	})
}

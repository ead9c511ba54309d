package nfsd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestOverrides(t *testing.T) {
	for table, want := range map[string]string{
		"/a 10.0.0.0/24(rw,fsid=1,sec=krb5,rw,sec=sys,rw)":         "[/a 10.0.0.2(ro,fsid=1,sec=krb5,ro,sec=sys,ro)]",
		"/a 10.0.0.0/255.255.255.0(rw)\n/b *(rw)":                  "[/a 10.0.0.2(ro) /b 10.0.0.2(ro)]",
		"/a *(rw,all_squash)\n/a 10.0.0.2/32(rw,no_root_squash)":   "[/a 10.0.0.2(ro,no_root_squash)]",
		"/a 10.0.0.0/24(rw)\n/a @hosts(rw)\n/a backup(ro)":         "[/a 10.0.0.2(ro)]",
		"/a 10.0.1.0/24(rw)\n/b 10.0.0.22(rw)\n/c 10.0.0.0/24(ro)": "[] <nil>",
		"/a 10.0.0.2(ro)\n/a 10.0.0.0/24(rw)":                      "[] <nil>",
		"/a 10.0.0.2(rw)":                                          "write the client as 10.0.0.2/32",
		"/a 10.0.0.0/24(rw)\n/a kvm-02(rw)":                        "kvm-02 may be this host",
		"/a *(rw)\n/a *.example.org(rw)":                           "*.example.org may be this host",
		`/my\040vms @hosts(rw)`:                                    "export /my vms: the client @hosts",
		"/a gss/krb5(rw)":                                          "gss/krb5 may be this host",
		"/a 10.0.0.0/24(rw,pnfs)":                                  "pnfs",
	} {
		entries, err := parseExports(table)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(readOnlyOverrides(entries, nil, netip.MustParseAddr("10.0.0.2"))); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", table, got, want)
		}
	}
}

const (
	networkEntry = "/a\t10.0.0.0/24(rw,sync)\n"
	hostEntry    = "/a\t10.0.0.2(ro,sync)\n"
	idleStack    = "[<0>] svc_recv+0x1/0x2 [sunrpc]\n"
)

// denyServer is testServer with one export, an idle nfsd thread and rpc.mountd. put replaces one of its files.
func denyServer(t *testing.T) (s Server, put func(name, text string)) {
	files := map[string]string{
		"etab":         networkEntry,
		"proc/7/stat":  "7 (nfsd) S 2 0",
		"proc/7/stack": idleStack,
		"proc/8/stat":  "8 (rpc.mountd) S 1 8",
		"proc/8/stack": "[<0>] do_select+0x1/0x2\n",
	}
	for _, cache := range []string{"auth.unix.ip", "nfsd.fh", "nfsd.export"} {
		files["proc/net/rpc/"+cache+"/flush"], files["proc/net/rpc/"+cache+"/content"] = "", ""
	}
	s = testServer(t, files)
	root := filepath.Dir(s.Proc)
	put = func(name, text string) {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	s.Etab, s.ExportsDir = root+"/etab", root+"/exports.d"
	s.Exportfs = func(_ context.Context, args ...string) error {
		table, known := map[string]string{"-i -o ro,sync 10.0.0.2:/a": hostEntry + networkEntry, "-u 10.0.0.2:/a": networkEntry}[strings.Join(args, " ")]
		if !known {
			return fmt.Errorf("unexpected exportfs %q", args)
		}
		put("etab", table)
		return nil
	}
	return s, put
}

func wantAccess(t *testing.T, s Server, want Access) Status {
	t.Helper()
	got, err := s.Status(t.Context(), addrs("10.0.0.2"))
	if got.Access != want || err != nil {
		t.Fatalf("got %+v, %v; want %s", got, err, want)
	}
	return got
}

func mustDeny(t *testing.T, s Server) Status {
	t.Helper()
	if _, err := s.Deny(t.Context(), addrs("10.0.0.2")); err != nil {
		t.Fatal(err)
	}
	return wantAccess(t, s, Denied)
}

func TestLateAdmitKeepsALaterDenial(t *testing.T) {
	s, put := denyServer(t)
	wantAccess(t, s, Unseen)
	first, second := mustDeny(t, s), mustDeny(t, s)
	if err := s.Admit(t.Context(), addrs("10.0.0.2"), first.Denial); !errors.Is(err, ErrOtherDenial) {
		t.Fatalf("admit with an old ID: %v", err)
	}
	wantAccess(t, s, Denied)
	if err := s.Admit(t.Context(), addrs("10.0.0.2"), second.Denial); err != nil {
		t.Fatal(err)
	}
	put("proc/net/tcp", "0: 0500000A:0801 0200000A:02BC 01 0\n1: 0A000005:0801 0A000002:02BC 01 0\n") // either byte order
	wantAccess(t, s, Admitted)
}

func TestDenialIsVerified(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"entry removed":  {"etab": networkEntry},
		"entry replaced": {"etab": "/a\t10.0.0.2(rw)\n" + networkEntry},
		"new export":     {"etab": hostEntry + networkEntry + "/b\t*(rw)\n"},
		"old answer in the kernel": {
			"proc/net/rpc/auth.unix.ip/content": "#class IP domain\nnfsd 10.0.0.2 10.0.0.0/24\n", "proc/net/rpc/nfsd.export/content": networkEntry,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, put := denyServer(t)
			mustDeny(t, s)
			for file, text := range files {
				put(file, text)
			}
			wantAccess(t, s, Partial)
		})
	}
}

func TestDenyWaitsForWorkers(t *testing.T) {
	const writing = "[<0>] nfsd3_proc_write+0x1/0x2 [nfsd]\n[<0>] nfsd_dispatch+0x1/0x2 [nfsd]\n[<0>] svc_process+0x1/0x2 [sunrpc]\n"
	for _, tt := range [][2]string{
		{"proc/7/stack", writing},             // Linux 6.1
		{"proc/7/stack", writing + idleStack}, // Linux 6.12
		{"proc/7/stat", "7 (nfsd) R 2 0"},
		{"proc/8/stack", "[<0>] do_sys_poll+0x1/0x2\n"},
	} {
		file, busy := tt[0], tt[1]
		synctest.Test(t, func(t *testing.T) {
			s, put := denyServer(t)
			put(file, busy)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			if _, err := s.Deny(ctx, addrs("10.0.0.2")); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v", file, err)
			}
			wantAccess(t, s, Partial)
		})
	}
}

func TestMountdWithSeveralThreads(t *testing.T) {
	for name, tt := range map[string]struct {
		children []string // where each child of the first rpc.mountd sleeps
		works    bool
	}{
		"idle workers":  {[]string{"do_select", "do_select"}, true},
		"a busy worker": {[]string{"do_select", "do_sys_poll"}, false},
		"a callout":     {[]string{"do_select"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, put := denyServer(t)
			put("proc/8/stack", "[<0>] do_wait+0x1/0x2\n")
			for i, function := range tt.children {
				put(fmt.Sprintf("proc/9%d/stat", i), fmt.Sprintf("9%d (rpc.mountd) S 8 8", i))
				put(fmt.Sprintf("proc/9%d/stack", i), "[<0>] "+function+"+0x1/0x2\n")
			}
			ctx, cancel := context.WithTimeout(t.Context(), trialTimeout+20*time.Millisecond)
			defer cancel()
			_, statusErr := s.Status(ctx, addrs("10.0.0.2"))
			_, denyErr := s.Deny(ctx, addrs("10.0.0.2"))
			if (statusErr == nil) != tt.works || (denyErr == nil) != tt.works {
				t.Errorf("%s: status: %v; deny: %v", name, statusErr, denyErr)
			}
		})
	}
}

func TestDenyRefusesWithoutChanges(t *testing.T) {
	for want, change := range map[string]func(*Server, func(name, text string)){
		"would prove nothing": func(_ *Server, put func(name, text string)) { put("etab", "/a\t10.0.1.0/24(rw)\n") },
		"is not running":      func(_ *Server, put func(name, text string)) { put("proc/8/stat", "8 (sleep) S 1 8") },
		"is not exported":     func(s *Server, _ func(name, text string)) { s.CoveredExports = []string{"/b"} },
	} {
		s, put := denyServer(t)
		change(&s, put)
		_, err := s.Deny(t.Context(), addrs("10.0.0.2"))
		_, statusErr := s.Status(t.Context(), addrs("10.0.0.2"))
		left, _ := filepath.Glob(s.ExportsDir + "/*.exports")
		if strings.Count(fmt.Sprint(err, statusErr), want) != 2 || len(left) > 0 {
			t.Errorf("%s: deny %v, status %v, files %v", want, err, statusErr, left)
		}
	}
}

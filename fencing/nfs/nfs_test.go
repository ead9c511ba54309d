package nfs

import (
	"context"
	"errors"
	"io/fs"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// These tests cover odd answers and mount tables. test/real/kernels runs the driver against a real server.

// scripted returns a driver whose server gives the answers in turn, and the calls that it got.
func scripted(t *testing.T, answers ...string) (*Driver, *[]string) {
	t.Helper()
	var calls []string
	d, err := New(Config{
		Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")},
		Server: func(_ context.Context, args ...string) (string, error) {
			calls = append(calls, strings.Join(args, " "))
			text, failed := strings.CutPrefix(answers[len(calls)-1], "fail ")
			if failed {
				return text, errors.New("exit status 1")
			}
			return text, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return d, &calls
}

func TestOnlyADenialIsOff(t *testing.T) {
	for text, want := range map[string]haven.PowerState{
		"access=denied denial=AB2":               haven.PowerOff,
		"Welcome. access=denied denial=AB2 Bye.": haven.PowerOff,
		"access=admitted":                        haven.PowerOn,
		"access=unseen":                          haven.PowerUnknown,
		"access=partial denial=AB2":              haven.PowerUnknown,
		"fail access=denied denial=AB2":          haven.PowerUnknown,
		"Permission denied":                      haven.PowerUnknown,
		"":                                       haven.PowerUnknown,
		`released client "a access=denied b". access=partial denial=AB2`: haven.PowerUnknown,
	} {
		d, _ := scripted(t, text, text)
		if r, err := d.Power(t.Context()); r.State != want || (err != nil) != (want == haven.PowerUnknown) {
			t.Errorf("%q reads %s, %v; want %s", text, r.State, err, want)
		}
		if err := d.Set(t.Context(), haven.ActionOff, nil); (err == nil) != (want == haven.PowerOff) {
			t.Errorf("%q after deny: %v", text, err)
		}
	}
}

func TestAdmitNamesTheDenial(t *testing.T) {
	d, calls := scripted(t, "access=partial denial=AB2", "access=unseen")
	want := []string{"status 10.0.0.1 fd00::1", "admit --denial AB2 10.0.0.1 fd00::1"}
	if err := d.Set(t.Context(), haven.ActionOn, nil); err != nil || !slices.Equal(*calls, want) {
		t.Errorf("got %q, %v", *calls, err)
	}
	d, _ = scripted(t, "access=denied denial=AB2", "access=denied denial=CD3")
	if d.Set(t.Context(), haven.ActionOn, nil) == nil {
		t.Error("a host that is still denied counts as admitted")
	}
}

// The agent takes ErrNoState after Set(on) to mean that the host is admitted.
func TestNoStateIsNeverDenied(t *testing.T) {
	d, _ := scripted(t, "access=unseen", "access=partial denial=AB2")
	for _, want := range []bool{true, false} {
		if _, err := d.Power(t.Context()); errors.Is(err, fencing.ErrNoState) != want {
			t.Errorf("got %v, want ErrNoState: %t", err, want)
		}
	}
}

func TestNothingChangesWithoutAPermit(t *testing.T) {
	for _, action := range []haven.FenceAction{haven.ActionOff, haven.ActionOn} {
		d, calls := scripted(t, "access=denied denial=AB2")
		err := d.Set(t.Context(), action, func(context.Context) error { return errors.New("not the master") })
		if !errors.Is(err, fencing.ErrNotPermitted) || slices.ContainsFunc(*calls, func(c string) bool { return !strings.HasPrefix(c, "status") }) {
			t.Errorf("%s: sent %q, %v", action, *calls, err)
		}
	}
}

func TestDrain(t *testing.T) {
	const mountinfo = `20 1 8:1 / / rw - ext4 /dev/sda1 rw
30 20 0:40 / /mnt/new\040vms rw shared:1 - nfs4 nfs:/a rw,vers=4.2,hard
31 20 0:41 / /mnt/mixed/a rw - nfs4 nfs:/b rw,vers=4.1
32 20 0:42 / /mnt/mixed/b rw - nfs nfs:/c rw,vers=3,mountvers=3
33 20 0:43 / /mnt/zero rw - nfs4 nfs:/d rw,vers=4.0
34 20 0:44 / /mnt/hung rw - nfs4 nfs:/e rw,vers=4.2
`
	for path, want := range map[string]string{
		"/mnt/new vms/images": "/mnt/new vms;",
		"/mnt/mixed/a":        "/mnt/mixed/a;",
		"/mnt/mixed":          "/mnt/mixed/a;/mnt/mixed/b uses NFS version 3",
		"/mnt/zero":           "/mnt/zero uses NFS version 4.0",
		"/mnt/new":            "/mnt/new is not mounted",
		"/mnt/hung":           "/mnt/hung;wait for the server",
	} {
		got := ""
		d := Driver{cfg: Config{
			Paths: []string{path}, MountInfo: func() ([]byte, error) { return []byte(mountinfo), nil },
			DropCaches: func(context.Context) error { return fs.ErrPermission },
			Probe: func(_ context.Context, point string) error {
				if got += point + ";"; point == "/mnt/hung" {
					return context.DeadlineExceeded
				}
				return nil
			},
		}}
		err := d.Drain(t.Context())
		if err != nil {
			got += err.Error()
		}
		if !strings.HasPrefix(got, want) || (err == nil) != strings.HasSuffix(want, ";") {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
		if err := d.Refresh(t.Context()); errors.Is(err, fs.ErrPermission) == (path == "/mnt/new") {
			t.Errorf("%s: Refresh must drop the caches only for an NFS mount: %v", path, err)
		}
	}
}

package vmstart

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestStartNeverTakesAnotherVMsVariables(t *testing.T) {
	const mine, theirs = `{"of":"web"}`, `{"of":"other"}`
	for name, tt := range map[string]struct {
		copiedAtOwn, definedAtOwn       bool
		taken, ownTaken, locked, accept bool
		home                            bool
		wantOwn                         bool
		refusal                         string
	}{
		"path is taken":              {taken: true, locked: true, wantOwn: true},
		"other VM is shut off":       {taken: true, wantOwn: true},
		"loss is accepted":           {taken: true, locked: true, accept: true, wantOwn: true},
		"copy has the old path":      {definedAtOwn: true, taken: true, wantOwn: true},
		"definition has the old one": {copiedAtOwn: true},
		"it ran with that file":      {taken: true, home: true},
		"both paths are taken":       {taken: true, ownTaken: true, refusal: "virsh edit"},
		"another program's lock":     {locked: true, refusal: "stop the program that has locked the file, and run: haven vm retry web)"},
	} {
		t.Run(name, func(t *testing.T) {
			usual := filepath.Join(t.TempDir(), "web_VARS.fd")
			own := strings.TrimSuffix(usual, ".fd") + "-" + vm + ".fd"
			path := map[bool]string{false: usual, true: own}
			must.NoError(t, os.WriteFile(path[tt.copiedAtOwn], []byte(mine), 0o600))
			state, err := new(firmware.Store).Capture(t.Context(), firmware.Location{NVRAM: path[tt.copiedAtOwn]})
			must.NoError(t, err)
			must.NoError(t, os.Remove(path[tt.copiedAtOwn]))
			keys := firmware.Keys{bytes.Repeat([]byte("a"), 32)}
			sealed, err := keys.Seal(vm, state)
			must.NoError(t, err)

			m := &machine{nvram: path[tt.definedAtOwn], users: map[string]string{}}
			m.xml = []byte("<domain><os><nvram>" + m.nvram + "</nvram></os></domain>")
			must.NoError(t, os.WriteFile(usual, []byte(theirs), 0o600))
			if tt.taken {
				m.users[usual] = "other"
			}
			if tt.ownTaken {
				m.users[own] = "clone"
			}
			if tt.locked {
				file, err := os.Open(usual)
				must.NoError(t, err)
				defer func() { _ = file.Close() }()
				must.NoError(t, unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 101, Len: 1}))
			}
			details := peer.StartDetails{NeedsListed: true, HasFirmware: true, Firmware: sealed.Data, AcceptLoss: tt.accept, RanHereLast: tt.home}
			refusal, _ := run(t, m.starter(details, keys))
			if !strings.Contains(refusal, tt.refusal) || (refusal == "") != (tt.refusal == "") {
				t.Fatalf("the refusal is %q, want %q", refusal, tt.refusal)
			}
			if left, _ := os.ReadFile(usual); (tt.taken || tt.locked) && string(left) != theirs {
				t.Errorf("the other VM's file holds %s", left)
			}
			if refusal != "" {
				return
			}
			if !bytes.Contains(m.started, []byte(path[tt.wantOwn])) {
				t.Errorf("it started as %s", m.started)
			}
			if got, _ := os.ReadFile(path[tt.wantOwn]); !tt.home && string(got) != mine {
				t.Errorf("it started with the variables %s", got)
			}
		})
	}
}

package hook

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// openSavedMemory keeps a file open, as libvirt does while it calls the hook.
func openSavedMemory(t *testing.T, magic, xml string, at time.Time) *os.File {
	path := filepath.Join(t.TempDir(), "memory")
	must.NoError(t, os.WriteFile(path, []byte(magic+strings.Repeat("\x00", 76)+xml+strings.Repeat("\x00", savedMemoryHead)), 0o600))
	must.NoError(t, os.Chtimes(path, at, at))
	f := must.Value(os.Open(path))(t)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestRestoreIsCheckedWithTheTimeOfItsFile(t *testing.T) {
	savedAt := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	openSavedMemory(t, savedMemoryMagic, rescueXML(""), savedAt.Add(time.Hour))
	openSavedMemory(t, "LibvirtQemudPart", dbXML, savedAt.Add(time.Hour))
	openSavedMemory(t, savedMemoryMagic, dbXML, savedAt)
	h, _ := withoutAgent(t, config.GuardEnforce)
	h.LibvirtPID = os.Getpid()
	restore := func(want string) {
		t.Helper()
		if err := h.Run(t.Context(), "restore", []byte(dbXML)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	restore("does not answer")

	l := must.Value(net.Listen("unix", filepath.Join(h.RunDir, "none")))(t)
	go Serve(t.Context(), l, func(_ context.Context, s StartRequest) error {
		if s.Restore && s.MemorySavedAt.Equal(savedAt) {
			return errors.New("too old")
		}
		if !s.Override {
			return fmt.Errorf("unexpected request %+v", s)
		}
		return nil
	})
	restore("too old\nOnly if you are sure")

	must.NoError(t, h.AllowNextStart(Record{VM: db, By: "ann", At: time.Now()}))
	restore("<nil>")
	must.NoError(t, h.Run(t.Context(), "prepare", []byte(dbXML)))
	restore("too old")
}

// With --bypass-cache, libvirt hands the file to a child, and closes it.
func TestSavedMemoryIsFoundInAChildOfLibvirt(t *testing.T) {
	savedAt := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := openSavedMemory(t, savedMemoryMagic, dbXML, savedAt)
	child := exec.CommandContext(t.Context(), "sleep", "600")
	child.Stdin = f
	must.NoError(t, child.Start())
	t.Cleanup(func() { _ = child.Wait() }) // The end of the test kills it.
	must.NoError(t, f.Close())
	if got := findSavedMemory(os.Getpid(), db); !got.Equal(savedAt) {
		t.Errorf("got %s, want %s", got, savedAt)
	}
}

func TestSavedMemoryIsReadAsItsOwner(t *testing.T) {
	f := openSavedMemory(t, savedMemoryMagic, dbXML, time.Now())
	const nobody = 65534
	uid, gid := os.Getuid(), os.Getgid()
	if f.Chown(nobody, nobody) == nil { // Only root can give the file away.
		uid, gid = nobody, nobody
	}
	head, err := readHeadAs(fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()), uid, gid)
	if err != nil || !strings.Contains(string(head), dbXML) {
		t.Errorf("got %.100q, %v", head, err)
	}
}

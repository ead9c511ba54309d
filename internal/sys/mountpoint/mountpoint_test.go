package mountpoint

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
)

const rootMount = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n"

func write(t *testing.T, path, text string) {
	t.Helper()
	must.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must.NoError(t, os.WriteFile(path, []byte(text), 0o644))
}

func TestFindsUnmountedMountPoints(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"etc/fstab": "/dev/sda2 none swap sw\n#nas:/a @/local nfs bg\nnas:/a @/late\\040one/ nfs\nnas:/b @/link nfs bg 0 0\n" +
			"nas:/c @/auto nfs x-systemd.automount\nbroken line\n",
		"etc/systemd/system/unit.mount": "[Mount]\nWhere = @/unit\n",
		"proc/self/mountinfo": rootMount + "30 22 0:40 / @/up rw - nfs4 nas:/b rw\n31 22 0:41 / @/auto rw - autofs systemd-1 rw\n" +
			"32 22 8:3 / @/blank rw - xfs /dev/sdb rw\n",
		"late one/stray": "", "local/other.img": "",
	} {
		write(t, filepath.Join(dir, name), strings.ReplaceAll(text, "@", dir))
	}
	for _, name := range []string{"empty", "up/vm", "blank"} {
		must.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o755))
	}
	must.NoError(t, os.Symlink("up", dir+"/link"))
	must.NoError(t, os.Symlink("late one", dir+"/images"))
	f := NewFinder(dir)
	for path, want := range map[string]struct{ configured, unmounted string }{
		"/late one/vm/a.img": {"/late one", "/late one"},
		"/images/a.img":      {"/late one", "/late one"},
		"/unit/.haven":       {"/unit", "/unit"},
		"/auto/a.img":        {"/auto", "/auto"},
		"/empty/vm/a.img":    {"", "/empty"},
		"/late one2/a.img":   {},
		"/local/a.img":       {},
		"/link/vm/a.img":     {},
		"/blank/.haven":      {},
	} {
		configured, unmounted := f.Configured(t.Context(), dir+path), f.Unmounted(t.Context(), dir+path)
		if strings.TrimPrefix(configured, dir) != want.configured || strings.TrimPrefix(unmounted, dir) != want.unmounted {
			t.Errorf("%s: got %q and %q, want %+v", path, configured, unmounted, want)
		}
	}
}

func TestHungDiskDoesNotBlockTheCaller(t *testing.T) {
	dir := t.TempDir()
	table := dir + "/proc/self/mountinfo"
	must.NoError(t, os.MkdirAll(filepath.Dir(table), 0o755))
	must.NoError(t, syscall.Mkfifo(table, 0o600))
	f := NewFinder(dir)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if point := f.Unmounted(ctx, "/mnt/nfs1/a.img"); point != "" {
		t.Errorf("got %q without a mount table", point)
	}
	if len(f.busy) > 0 {
		write(t, table, "") // This ends the blocked read.
	}
}

// nfsOptions says for options in fstab whether the mount keeps trying. It includes those of the recipe.
func nfsOptions(t *testing.T) map[string]bool {
	recipe, err := os.ReadFile("../../../docs/recipes/nfs.md")
	must.NoError(t, err)
	all := map[string]bool{
		"vers=4.2,hard,_netdev": false, "nofail": false, "retry=10000": false, "x-systemd.mount-timeout=infinity": false,
		"bg,fg": false, "bg,retry=5": false, "bg,x-systemd.mount-timeout=30s": false, "bg,noauto": false,
		"bg": true, "fg,bg": true, "noauto,bg,auto": true, "retry=10000,x-systemd.mount-timeout=infinity": true,
		"noauto,x-systemd.automount": true, "bg,x-systemd.automount": true,
	}
	all[string(regexp.MustCompile(`/mnt/nfs1 nfs (\S+)`).FindSubmatch(recipe)[1])] = true
	return all
}

func TestNFSOptionsThatKeepTrying(t *testing.T) {
	for options, want := range nfsOptions(t) {
		if got := parseFstab("nas:/vms /mnt/nfs1 nfs " + options)[0].keepsTrying("nfs4"); got != want {
			t.Errorf("%s: keeps trying is %v", options, got)
		}
	}
}

func TestFstabIsReadAsSystemdDoes(t *testing.T) {
	const generator = "/lib/systemd/system-generators/systemd-fstab-generator"
	if _, err := os.Stat(generator); err != nil {
		t.Skip("needs systemd")
	}
	for options := range nfsOptions(t) {
		dir, line := t.TempDir(), "nas:/vms /srv/haven nfs "+options+" 0 0\n"
		units := dir + "/etc/systemd/system"
		must.NoError(t, os.MkdirAll(units, 0o755))
		write(t, dir+"/fstab", line)
		cmd := exec.CommandContext(t.Context(), generator, units, units, units)
		cmd.Env = []string{"SYSTEMD_FSTAB=" + dir + "/fstab", "SYSTEMD_PROC_CMDLINE=", "SYSTEMD_LOG_TARGET=console"}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", options, err, out)
		}
		if got, want := parseFstab(line), readEntries(os.DirFS(dir), nil); !slices.Equal(got, want) {
			t.Errorf("%s: read as %+v, but systemd generates %+v", options, got, want)
		}
	}
}

func TestFindsMountsThatGiveUp(t *testing.T) {
	var table strings.Builder
	for _, m := range [][2]string{
		{"/", "ext4"},
		{"/plain", "nfs4"},
		{"/good", "nfs4"},
		{"/good/child", "nfs4"},
		{"/by-hand", "nfs"},
		{"/ceph", "ceph"},
		{"/pool", "nfs4"},
		{"/net", "autofs"},
		{"/net/nas", "nfs4"},
	} {
		table.WriteString("30 22 0:40 / " + m[0] + " rw - " + m[1] + " nas:/a rw\n")
	}
	got := FindFragile(fstest.MapFS{
		"proc/self/mountinfo":       {Data: []byte(table.String())},
		"etc/fstab":                 {Data: []byte("nas:/a /plain nfs hard\nnas:/a /good nfs bg\nmon:/ /ceph ceph bg\n")},
		"etc/libvirt/storage/p.xml": {Data: []byte("<pool type='netfs'><target><path>/pool</path></target></pool>")},
		"etc/libvirt/storage/q.xml": {Data: []byte("<pool type='dir'><target><path>/plain</path></target></pool>")},
	})
	want := []Fragile{{Point: "/plain", NFS: true, AtBoot: true}, {Point: "/by-hand", NFS: true}, {Point: "/ceph", AtBoot: true}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

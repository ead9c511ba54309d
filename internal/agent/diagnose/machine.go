package diagnose

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/doctor"
	"github.com/haven-ha/haven/internal/sys/fileform"
)

// Machine reads what the kernel and the files of this host tell of it, for the doctor.
// It changes nothing.
type Machine struct {
	// Locks runs the checks that must touch shared storage. Without it they are skipped.
	Locks *LockProber

	root    string
	options []config.Option
	// Turn holds a token while nobody reads: a disk that hangs costs one goroutine,
	// however often it is asked.
	Turn chan struct{}
}

// NewMachine reads the files below root; "/" is this host's own. The options are those
// with which the agent reads its configuration.
func NewMachine(root string, options ...config.Option) *Machine {
	m := &Machine{root: root, options: options, Turn: make(chan struct{}, 1)}
	m.Turn <- struct{}{}
	return m
}

// MachineFacts are what a Machine found out.
type MachineFacts struct {
	doctor.Facts
	// Next is the configuration as it is in the file now; nil when it cannot be used.
	Next   *config.Config
	Mounts string // the text of /proc/self/mountinfo
	Locks  string // of qemu.conf
}

// Examine reads everything that is in files. It comes back when the context ends.
func (m *Machine) Examine(ctx context.Context, file string, running *config.Config, host haven.HostID) (MachineFacts, error) {
	select {
	case <-m.Turn:
	case <-ctx.Done():
		return MachineFacts{}, errors.New("an earlier look at this host's files has not ended: a disk hangs")
	}
	done := make(chan MachineFacts, 1)
	go func() {
		defer func() { m.Turn <- struct{}{} }()
		done <- m.read(file, running, host)
	}()
	select {
	case t := <-done:
		return t, nil
	case <-ctx.Done():
		return MachineFacts{}, errors.New("the look at this host's files does not end: a disk hangs")
	}
}

func (m *Machine) read(file string, running *config.Config, host haven.HostID) (t MachineFacts) {
	cfg := running
	if file != "" {
		t.Next = m.readConfig(&t.Config, file)
		if running == nil {
			cfg = t.Next
		} else if t.Next != nil {
			t.Config.Waiting = running.Changes(t.Next)
		}
	}
	t.Mounts = m.text("proc/self/mountinfo")
	if t.Locks = setting(m.text("etc/libvirt/qemu.conf"), "lock_manager"); t.Locks == "nop" {
		t.Locks = "" // libvirt's name for no lock manager
	}
	t.Clock.Synchronised = synchronised()
	t.Boot = doctor.Boot{Gate: m.Enabled("haven-gate.service"), Guests: m.Enabled("libvirt-guests.service"), OnShutdown: m.onShutdown()}
	t.Watchdog.Present, t.Watchdog.Users = m.watchdogs()
	if cfg == nil {
		return t
	}
	t.Boot.Unguarded = m.Unguarded(cfg.DataDir)
	shareConfig(&t.Config, cfg)
	self, _ := cfg.Host(host)
	t.Config.Foreign = foreign(self.Address)
	t.Watchdog.Configured = self.Fencing.Watchdog.Device
	t.Certificates = certificates(cfg)
	t.Data = volume(cfg.DataDir)
	return t
}

// readConfig checks the file as the agent and 'haven config check' do.
func (m *Machine) readConfig(c *doctor.Config, file string) *config.Config {
	c.File = file
	next, problems, warnings, err := config.Examine(file, m.options...)
	if err != nil {
		c.Problems = []doctor.Problem{{What: err.Error(), Do: "'haven config check' tells more."}}
		return nil
	}
	c.Problems, c.Warnings = problemsOf(problems), problemsOf(warnings)
	return next
}

func problemsOf(all []config.Problem) (out []doctor.Problem) {
	for _, p := range all {
		at := fmt.Sprintf("%s:%d", p.File, p.Line)
		if p.Key != "" {
			at += ": " + p.Key
		}
		out = append(out, doctor.Problem{At: at, What: p.Message, Do: p.Advice})
	}
	return out
}

// shareConfig tells what must be the same on all hosts.
func shareConfig(c *doctor.Config, cfg *config.Config) {
	c.Shared = cfg.Shared()
	for _, id := range cfg.HostIDs() {
		h, _ := cfg.Host(id)
		c.Hosts = append(c.Hosts, doctor.Member{Host: id, Role: h.Role, Zone: h.Zone})
	}
}

func (m *Machine) path(name string) string { return filepath.Join(m.root, name) }

// text reads a file of the system; what is not there says nothing.
func (m *Machine) text(name string) string {
	data, err := os.ReadFile(m.path(name))
	if err != nil {
		return ""
	}
	return string(data)
}

// setting finds what a file of NAME=VALUE lines says last of a name, without quotes.
func setting(text, name string) (value string) {
	for line := range strings.Lines(text) {
		if k, v, ok := strings.Cut(line, "="); ok && strings.TrimSpace(k) == name {
			value = strings.Trim(strings.TrimSpace(v), `"'`)
		}
	}
	return value
}

// Enabled says whether systemd starts a unit at boot; unknown without systemd.
func (m *Machine) Enabled(unit string) haven.Tri {
	if _, err := os.Stat(m.path("run/systemd/system")); err != nil {
		return haven.Unknown
	}
	if to, err := os.Readlink(m.path("etc/systemd/system/" + unit)); err == nil && to == os.DevNull {
		return haven.No // masked
	}
	// A package may bring the link with it.
	for _, dir := range []string{"etc", "run", "usr/lib", "lib"} {
		if links, err := filepath.Glob(m.path(dir + "/systemd/system/*.wants/" + unit)); err == nil && len(links) > 0 {
			return haven.Yes
		}
	}
	return haven.No
}

// Unguarded returns the agent's data directory when the boot gate looks at another one, or
// is left out for the want of one.
func (m *Machine) Unguarded(dataDir string) string {
	const unit = "systemd/system/haven-gate.service"
	text := cmp.Or(m.text("etc/"+unit), m.text("usr/lib/"+unit), m.text("lib/"+unit))
	if text == "" {
		return "" // There is no such unit, or it cannot be read.
	}
	for _, dir := range []string{"usr/lib/", "run/", "etc/"} {
		more, _ := filepath.Glob(m.path(dir + unit + ".d/*.conf")) // the pattern is right
		for _, path := range more {
			text += "\n" + m.text(strings.TrimPrefix(path, m.path("")))
		}
	}
	var starts, wants []string // an empty value takes back those before it
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		list := map[string]*[]string{"ExecStart": &starts, "ConditionPathExists": &wants}[name]
		switch {
		case list == nil:
		case value == "":
			*list = nil
		default:
			*list = append(*list, value)
		}
	}
	elsewhere := func(path string) bool { return filepath.Dir(path) != dataDir }
	if slices.ContainsFunc(starts, func(cmd string) bool { return strings.HasSuffix(cmd, " --boot-gate "+dataDir) }) && !slices.ContainsFunc(wants, elsewhere) {
		return ""
	}
	return dataDir
}

// onShutdown is what libvirt-guests does with VMs, by the file that the distribution
// reads; suspend is what it does when nothing is said.
func (m *Machine) onShutdown() string {
	for _, name := range []string{"etc/default/libvirt-guests", "etc/sysconfig/libvirt-guests"} {
		if does := setting(m.text(name), "ON_SHUTDOWN"); does != "" {
			return does
		}
	}
	return "suspend"
}

// watchdogs lists the host's devices, and the other programs that have one open.
func (m *Machine) watchdogs() (devices, users []string) {
	found, _ := filepath.Glob(m.path("dev/watchdog*")) // the pattern is a good one
	for _, path := range found {
		devices = append(devices, "/dev/"+filepath.Base(path))
	}
	if len(devices) == 0 {
		return nil, nil
	}
	own := fmt.Sprint(os.Getpid())
	open, _ := filepath.Glob(m.path("proc/[0-9]*/fd/*")) // likewise
	for _, fd := range open {
		to, err := os.Readlink(fd)
		if err != nil || !strings.HasPrefix(to, "/dev/watchdog") {
			continue
		}
		dir := filepath.Dir(filepath.Dir(fd))
		name, err := os.ReadFile(filepath.Join(dir, "comm"))
		who := strings.TrimSpace(string(name)) + " (process " + filepath.Base(dir) + ")"
		if err == nil && filepath.Base(dir) != own && !slices.Contains(users, who) && strings.TrimSpace(string(name)) != "havend" {
			users = append(users, who)
		}
	}
	return devices, users
}

// synchronised asks the kernel, which is told by whoever keeps the clock.
func synchronised() haven.Tri {
	var t unix.Timex // Modes 0: nothing is set
	if _, err := unix.Adjtimex(&t); err != nil {
		return haven.Unknown
	}
	return haven.TriOf(t.Status&unix.STA_UNSYNC == 0)
}

// foreign returns an address that no interface of this host has.
func foreign(addr netip.Addr) string {
	all, err := net.InterfaceAddrs()
	if err != nil || !addr.IsValid() || addr.IsLoopback() {
		return ""
	}
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Unmap() == addr.Unmap() {
			return ""
		}
	}
	return addr.String()
}

// certificates tells when those end that the configuration names.
func certificates(cfg *config.Config) (all []doctor.Certificate) {
	files := []string{cfg.API.CAFile, cfg.API.CertFile}
	if !cfg.Helper.Plain {
		files = append(files, cfg.Helper.CertFile)
	}
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		if file == "" || config.IsCredential(file) {
			continue
		}
		data, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) {
			continue // the check of the configuration says so
		}
		if err != nil {
			all = append(all, doctor.Certificate{File: file, Error: err.Error()})
		}
		all = append(all, certificatesIn(file, data)...)
	}
	return all
}

func certificatesIn(file string, data []byte) (all []doctor.Certificate) {
	found, _ := fileform.Certificates(data) // Loading the certificates reports a file without any.
	for _, der := range found {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			all = append(all, doctor.Certificate{File: file, Error: err.Error()})
			continue
		}
		of := cert.Subject.CommonName
		if cert.IsCA {
			of = "the authority " + of
		}
		all = append(all, doctor.Certificate{File: file, Of: of, Ends: cert.NotAfter})
	}
	return all
}

func volume(path string) doctor.Volume {
	v := doctor.Volume{Path: path}
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		if !errors.Is(err, unix.ENOENT) { // The agent makes it when it starts.
			v.Error = err.Error()
		}
		return v
	}
	block := uint64(max(st.Bsize, 1))
	v.FreeMiB, v.TotalMiB = st.Bavail*block>>20, st.Blocks*block>>20
	return v
}

// MachineTimeout bounds the look at this host's files.
const MachineTimeout = 4 * time.Second

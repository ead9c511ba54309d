package diagnose

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/sys/fileform"
	"github.com/haven-ha/haven/internal/sys/mountpoint"
	"github.com/haven-ha/haven/internal/sys/systemd"
)

// MachineTimeout bounds the reading of this host's files.
const MachineTimeout = 4 * time.Second

// Machine reads facts about this host from the kernel and from files. It changes nothing.
type Machine struct {
	// Locks runs the checks that must touch shared storage. Without it they are skipped.
	Locks *LockProber
	// Tunnelled, which is optional, returns the value of doctor.System.Tunnelled.
	Tunnelled func() *doctor.TunnelledMigration

	mounts  fs.FS // see MountsOnly
	root    string
	finder  *mountpoint.Finder
	options []config.Option
	// readToken holds a token while no read is running, so a hung disk blocks only one goroutine however
	// many requests arrive.
	readToken chan struct{}
}

// NewMachine returns a Machine that reads below root, normally "/". The options are those with
// which the agent loads its configuration.
func NewMachine(root string, options ...config.Option) *Machine {
	m := &Machine{root: root, finder: mountpoint.NewFinder(root), options: options, readToken: make(chan struct{}, 1)}
	m.readToken <- struct{}{}
	return m
}

// MountsOnly returns a Machine that reads the mount tables from root and examines nothing else,
// for a simulated host.
func MountsOnly(root fs.FS) *Machine { return &Machine{mounts: root} }

// MachineFacts are the results of [Machine.Examine].
type MachineFacts struct {
	doctor.Facts
	// FileConfig is the configuration that the agent would load from its file at the next start, or nil if the file
	// is invalid.
	FileConfig  *config.Config
	Mounts      string // the text of /proc/self/mountinfo
	lockManager string // lock_manager in qemu.conf
	qemuUID     uint32 // see Machine.qemuUID
}

// Examine reads all facts. It returns when ctx ends, even if a read hangs.
func (m *Machine) Examine(ctx context.Context, file string, running *config.Config, host haven.HostID) (MachineFacts, error) {
	if m.mounts != nil {
		return MachineFacts{Mounts: m.readText("proc/self/mountinfo")}, nil
	}
	select {
	case <-m.readToken:
	case <-ctx.Done():
		return MachineFacts{}, errors.New("an earlier check of this host's files has not finished: a disk is not responding")
	}
	done := make(chan MachineFacts, 1)
	go func() {
		defer func() { m.readToken <- struct{}{} }()
		done <- m.read(file, running, host)
	}()
	select {
	case t := <-done:
		return t, nil
	case <-ctx.Done():
		return MachineFacts{}, errors.New("the check of this host's files timed out: a disk is not responding")
	}
}

func (m *Machine) read(file string, running *config.Config, host haven.HostID) (t MachineFacts) {
	cfg := running
	if file != "" {
		t.FileConfig = m.readConfig(&t.Config, file)
		if running == nil {
			cfg = t.FileConfig
		} else if t.FileConfig != nil {
			t.Config.KeysAwaitingRestart = slices.DeleteFunc(running.Changes(t.FileConfig), func(key string) bool {
				return t.FileConfig.Managed() && config.Within(key, "allowed_programs") // A reload is enough.
			})
		}
	}
	t.Mounts = m.readText("proc/self/mountinfo")
	if t.lockManager = setting(m.readText("etc/libvirt/qemu.conf"), "lock_manager"); t.lockManager == "nop" {
		t.lockManager = "" // libvirt's name for no lock manager
	}
	t.qemuUID = m.qemuUID()
	t.Clock.Synchronised = synchronised()
	t.Boot = doctor.Boot{
		GateEnabled: m.unitEnabled("haven-gate.service"), LibvirtGuestsEnabled: m.unitEnabled("libvirt-guests.service"), OnShutdown: m.onShutdown(),
		AutoShutdown: m.autoShutdown(),
	}
	t.Watchdog.Present, t.Watchdog.Users = m.watchdogs()
	if len(t.Watchdog.Present) > 0 && m.systemdFeedsWatchdog() {
		t.Watchdog.Users = append(t.Watchdog.Users, "systemd (set RuntimeWatchdogSec=0, and run 'systemctl daemon-reload')")
	}
	t.Watchdog.Virtual = m.IsVirtual()
	if cfg == nil {
		return t
	}
	t.Boot.DisabledUnits, t.Boot.TransientNetworks = m.disabledUnits(cfg.Hosts[host].Role), m.transientNetworks()
	t.Boot.UnguardedDataDir = m.unguardedDir(cfg.DataDir)
	fillSharedSettings(&t.Config, cfg)
	self, _ := cfg.Host(host)
	examineAddresses(&t.Config, self)
	t.Watchdog.Configured = self.Fencing.Watchdog.DeviceOn(t.Watchdog.Virtual)
	t.Watchdog.LeftOut = cfg.Fencing.Watchdog.Device != "" && self.Fencing.Watchdog.Device == ""
	t.Watchdog.Present = m.withDevice(t.Watchdog.Present, t.Watchdog.Configured)
	if _, err := (watchdog.Finder{AllowSoft: self.Fencing.Watchdog.AllowSoftdog, Sys: m.path("sys"), Dev: m.path("dev")}).Choose(); err != nil {
		t.Watchdog.Unusable = err.Error()
	}
	nets, servers := readSubnets(), storeServers(cfg, t.Mounts)
	t.Watchdog.SeparateLinks = m.separateLinks(nets, self.Address, servers)
	t.Networks = m.networks(nets, slices.Concat(self.Addresses(), self.StorageAddresses, servers))
	t.Traits = m.traits()
	t.System = m.system(cfg, host, t.Mounts)
	t.Certificates = certificates(cfg)
	t.Data = volume(cfg.DataDir)
	return t
}

// readConfig validates the file as the agent and 'haven config check' do.
func (m *Machine) readConfig(c *doctor.Config, file string) *config.Config {
	c.File = file
	next, problems, warnings, err := config.Examine(file, m.options...)
	if err != nil {
		c.Problems = []doctor.Problem{{What: err.Error(), Advice: "For details, run 'haven config check'."}}
		return nil
	}
	c.Problems, c.Warnings = problemsOf(problems), problemsOf(warnings)
	return next
}

func problemsOf(all []config.Problem) (out []doctor.Problem) {
	for _, p := range all {
		at := p.File
		if p.Line > 0 {
			at = fmt.Sprintf("%s:%d", p.File, p.Line)
		}
		if p.Key != "" {
			at += ": " + p.Key
		}
		out = append(out, doctor.Problem{At: at, What: p.Message, Advice: p.Advice})
	}
	return out
}

// fillSharedSettings fills in the settings that must be the same on all hosts.
func fillSharedSettings(c *doctor.Config, cfg *config.Config) {
	c.SectionFingerprints, c.SettingsInLedger, c.Settings.Version = cfg.SectionFingerprints(), cfg.Managed(), cfg.Version()
	_, decided := cfg.Settings()[config.LeaseKey]
	c.Lease = doctor.LeaseSetting{On: cfg.Fencing.Lease, Undecided: !decided && cfg.SupportsLease()}
	c.LeastSilence = cfg.LeastWatchdogSilence(doctor.FastTimeout)
	c.Notifies = haven.TriOf(cfg.Notify.HasTarget())
	for _, id := range cfg.HostIDs() {
		h, _ := cfg.Host(id)
		c.Hosts = append(c.Hosts, doctor.Member{Host: id, Role: h.Role, Zone: h.Zone})
	}
}

// fenceAction returns what Haven does to a host that has failed.
func fenceAction(cfg *config.Config, id haven.HostID) doctor.FenceAction {
	f := cfg.Hosts[id].Fencing
	return doctor.FenceAction{
		Off:          f.Action == haven.ActionOff && len(f.Levels) > 0,
		ReportOnly:   f.Action == haven.ActionNone || f.Action == haven.ActionBlink,
		HostOverride: f.Action != cfg.Fencing.Action,
	}
}

// OSRelease returns the name of the operating system and the version of its kernel. It reads files, and may hang.
func (m *Machine) OSRelease() (system, kernel string) {
	return setting(m.readText("etc/os-release"), "PRETTY_NAME"), strings.TrimSpace(m.readText("proc/sys/kernel/osrelease"))
}

func (m *Machine) path(name string) string { return filepath.Join(m.root, name) }

// readText returns the content of a system file, or "" if it cannot be read.
func (m *Machine) readText(name string) string {
	if m.mounts != nil {
		data, _ := fs.ReadFile(m.mounts, name) // A missing file counts as empty.
		return string(data)
	}
	data, err := os.ReadFile(m.path(name))
	if err != nil {
		return ""
	}
	return string(data)
}

// setting returns the last value of name in a file of NAME=VALUE lines, without quotes.
func setting(text, name string) (value string) {
	for line := range strings.Lines(text) {
		if k, v, ok := strings.Cut(line, "="); ok && strings.TrimSpace(k) == name {
			value = strings.Trim(strings.TrimSpace(v), `"'`)
		}
	}
	return value
}

// unitEnabled reports whether systemd starts a unit at boot. It is unknown without systemd.
func (m *Machine) unitEnabled(unit string) haven.Tri {
	if _, err := os.Stat(m.path("run/systemd/system")); err != nil {
		return haven.Unknown
	}
	if to, err := os.Readlink(m.path("etc/systemd/system/" + unit)); err == nil && to == os.DevNull {
		return haven.No // masked
	}
	// A package may ship the link.
	for _, dir := range []string{"etc", "run", "usr/lib", "lib"} {
		if links, err := filepath.Glob(m.path(dir + "/systemd/system/*.wants/" + unit)); err == nil && len(links) > 0 {
			return haven.Yes
		}
	}
	return haven.No
}

// unguardedDir returns dataDir if the boot gate's systemd unit is set up for a different data directory,
// in ExecStart or in ConditionPathExists. The gate would then not hold back this agent's VMs. Otherwise it
// returns "".
func (m *Machine) unguardedDir(dataDir string) string {
	const unit = "systemd/system/haven-gate.service"
	text := cmp.Or(m.readText("etc/"+unit), m.readText("usr/lib/"+unit), m.readText("lib/"+unit))
	if text == "" {
		return "" // There is no such unit, or it cannot be read.
	}
	for _, dir := range []string{"usr/lib/", "run/", "etc/"} {
		more, _ := filepath.Glob(m.path(dir + unit + ".d/*.conf")) // the pattern is valid
		for _, path := range more {
			text += "\n" + m.readText(strings.TrimPrefix(path, m.path("")))
		}
	}
	var starts, wants []string // An empty value resets the list.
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
	if slices.ContainsFunc(starts, func(cmd string) bool { return strings.HasSuffix(cmd, " --boot-gate "+dataDir) }) &&
		!slices.ContainsFunc(wants, elsewhere) {
		return ""
	}
	return dataDir
}

// systemdFeedsWatchdog reports whether systemd uses the hardware watchdog itself. A short timeout is
// enough, because the agent checks again before it arms the watchdog.
func (m *Machine) systemdFeedsWatchdog() bool {
	ctx, cancel := context.WithTimeout(context.Background(), MachineTimeout/4)
	defer cancel()
	return m.root == "/" && systemd.FeedsWatchdog(ctx)
}

// watchdogs returns the host's watchdog devices and the other processes that have one open.
func (m *Machine) watchdogs() (devices, users []string) {
	found, _ := filepath.Glob(m.path("dev/watchdog*")) // the pattern is valid
	for _, path := range found {
		devices = append(devices, "/dev/"+filepath.Base(path))
	}
	if len(devices) == 0 {
		return nil, nil
	}
	own := fmt.Sprint(os.Getpid())
	open, _ := filepath.Glob(m.path("proc/[0-9]*/fd/*")) // likewise
	ours := map[string]bool{}                            // the devices that Haven has open; each opens only once, so other holders share Haven's descriptor
	others := map[string][]string{}
	for _, fd := range open {
		to, err := os.Readlink(fd)
		if err != nil || !strings.HasPrefix(to, "/dev/watchdog") {
			continue
		}
		dir := filepath.Dir(filepath.Dir(fd))
		name, err := os.ReadFile(filepath.Join(dir, "comm"))
		who := strings.TrimSpace(string(name)) + " (process " + filepath.Base(dir) + ")"
		if filepath.Base(dir) == own || strings.TrimSpace(string(name)) == "havend" {
			ours[to] = true
		} else if err == nil {
			others[to] = append(others[to], who)
		}
	}
	for device, who := range others {
		if !ours[device] {
			users = append(users, who...)
		}
	}
	slices.Sort(users)
	return devices, slices.Compact(users)
}

// withDevice adds the configured path to the devices if it leads to a watchdog, as a link that udev made does.
// It goes by the kernel's names for watchdogs, because to open one would arm it.
func (m *Machine) withDevice(devices []string, configured string) []string {
	if !filepath.IsAbs(configured) || slices.Contains(devices, configured) {
		return devices
	}
	target, err := filepath.EvalSymlinks(m.path(configured))
	if err != nil || strings.TrimRight(filepath.Base(target), "0123456789") != "watchdog" {
		return devices
	}
	if info, err := os.Stat(target); err != nil || info.IsDir() {
		return devices
	}
	return append(devices, configured)
}

// synchronised reports whether the kernel considers the clock synchronised by a time daemon.
func synchronised() haven.Tri {
	var t unix.Timex // Modes is 0, so this only reads.
	if _, err := unix.Adjtimex(&t); err != nil {
		return haven.Unknown
	}
	return haven.TriOf(t.Status&unix.STA_UNSYNC == 0)
}

// certificates returns the expiry times of the certificates that the configuration names.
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
			continue // The configuration check reports this.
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
		all = append(all, doctor.Certificate{File: file, Subject: of, ExpiresAt: cert.NotAfter})
	}
	return all
}

func volume(path string) doctor.Volume {
	v := doctor.Volume{Path: path}
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		if !errors.Is(err, unix.ENOENT) { // The agent creates it at startup.
			v.Error = err.Error()
		}
		return v
	}
	block := uint64(max(st.Bsize, 1))
	v.FreeMiB, v.TotalMiB = st.Bavail*block>>20, st.Blocks*block>>20
	return v
}

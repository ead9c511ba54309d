package lab

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
	"uuid"
)

// BMCKind chooses the BMC's firmware.
type BMCKind string

// The firmwares.
const (
	BMCSim     BMCKind = "sim"     // OpenIPMI's ipmi_sim: cipher suite 3, 63 sessions
	BMCGo      BMCKind = "go"      // go-ipmi's server: cipher suites 3 and 17, 4 sessions
	BMCRedfish BMCKind = "redfish" // the server of redfishtest: 4 sessions, and no IPMI
)

const (
	maxHosts   = 64 // what the address plan has room for
	maxDirPath = 80 // a unix socket's path must fit below it
)

// Config says what lab to build. The zero value is a lab of three hosts in a new
// temporary directory.
type Config struct {
	// Dir holds the lab's files. It must be absolute, at most 80 bytes long, not below
	// /run, /srv, /etc/haven or /var/lib, and on a file system with O_DIRECT.
	// The default is a new directory below /tmp, which Close removes.
	Dir string
	// Prefix names the lab's network namespaces and its cgroup. The default is random.
	Prefix string
	// Hosts is the number of hosts, 1 to 64; 0 is 3. Host i is called "h<i>".
	Hosts int
	// Zones are given to the hosts in turn; empty gives none.
	Zones []string
	// BMC is the firmware of all BMCs; empty is [BMCSim].
	BMC BMCKind
	// NoLocks keeps each host's file locks to itself, so that QEMU's image locks
	// do not stop a second copy of a VM.
	NoLocks bool
	// LockLease is how long the file locks of a host outlive it when it loses power or is
	// reset, as on an NFS server; [Lab.DropLocks] ends them sooner, a new boot does not.
	// A running host's unlock or close frees a lock at once. 0: locks end with the host.
	LockLease time.Duration
	// RootSquash makes the shared storage treat every request as one of user and group 65534,
	// as NFS treats root under root_squash. The export belongs to root; guests' disks are
	// given to that user.
	RootSquash bool
	// TwoStores gives each host a second shared storage, at [HostSecondStorePath].
	TwoStores bool
	// Watchdogs gives each host a watchdog device at [HostWatchdog]. Like a hardware
	// watchdog, it resets the host on expiry even if the host is hung.
	Watchdogs bool
	// Feeds is the number of power supplies per host, 0 to 2, each on a switched outlet.
	// With 0, a host has one unswitched supply.
	Feeds int
	// Programs returns what a host runs beside libvirtd. It is called once for
	// each host before the first power-on; ConfigDir and DataDir exist by then.
	Programs func(HostInfo) ([]Program, error)
	// Persist keeps the lab running after the process that built it exits.
	Persist bool
	// Logger receives the lab's log; nil disables logging.
	Logger *slog.Logger
}

// HostInfo describes a host, for example to generate the cluster's configuration.
type HostInfo struct {
	Index int    // from 1
	Name  string // also its hostname
	Zone  string
	UUID  string // libvirt's host UUID and the GUID of its BMC

	Address        string // on the management network, 10.77.0.0/24
	StorageAddress string // on the storage network, 10.79.0.0/24
	OOBAddress     string // on the BMC network, 10.78.0.0/24

	BMCAddress      string // port 623, or 443 for Redfish
	BMCUser         string // an OPERATOR: may read and switch power
	BMCPassword     string
	BMCAdmin        string // an ADMINISTRATOR
	BMCAdminSecret  string
	BMCCipherSuites []int
	// BMCCertificateFile holds the self-signed certificate of a [BMCRedfish]. Hosts may not see the file.
	BMCCertificateFile string

	Feeds []Feed // of a lab with [Config.Feeds]

	// DropLocksProgram does [Lab.DropLocks] from inside any host. Its one argument is the
	// name or an address of the dead host. It is the same path for all hosts.
	DropLocksProgram string
	// NFSFenceProgram is the command for a fence device with driver nfs. It acts on the
	// first storage as "haven nfs fence" does on a server. It is the same path for all hosts.
	NFSFenceProgram string

	ConfigDir string // seen from outside; the host sees it as [HostConfigDir]
	DataDir   string // seen from outside; the host sees it as [HostDataDir]
	LogDir    string // one file for each program, and init.log
}

// Paths inside a host. They are the same on all hosts.
const (
	HostConfigDir = "/etc/haven"
	HostDataDir   = "/var/lib/haven" // survives power cuts
	HostRunDir    = "/run/haven"     // empty after each power-on but for the boot id
	HostStorePath = "/srv"           // the shared storage
	// HostSecondStorePath is a second shared storage, which can fail independently.
	HostSecondStorePath = "/run/store2"
	HostLibvirtSocket   = "/run/libvirt/libvirt-sock"
	// HostWatchdog is the device of a lab with [Config.Watchdogs].
	HostWatchdog = "/run/dog/watchdog"
	// HostBootIDFile holds a boot id drawn at power-on. It is mounted over
	// /proc/sys/kernel/random/boot_id too.
	HostBootIDFile = "/run/haven/boot_id"
)

// Program is a process that the host's init starts at power-on and keeps
// running. It runs as root with standard output and error in LogDir/<Name>.log.
type Program struct {
	Name string // unique on the host: a-z, 0-9 and '-'
	Args []string
	Env  []string // beside PATH and HOME
	Dir  string   // working directory; empty is "/"
	// RestartAfter is the pause between an exit and the next start; 0 is 100 ms,
	// as systemd has it.
	RestartAfter time.Duration
	// StopTimeout is how long a shutdown waits for its end; 0 is 10 s.
	StopTimeout time.Duration
	// Once disables restarting the program after it exits.
	Once bool
	// Early runs the program to completion at each power-on, before libvirtd starts.
	// A failure does not stop the boot, and the program is not supervised.
	Early bool
}

var (
	prefixPattern  = regexp.MustCompile(`^[a-z][a-z0-9-]{0,23}$`)
	programPattern = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)
)

// spec describes a lab to its helper processes and to a later [Open] or [Down].
// It is saved as lab.json before anything else is created.
type spec struct {
	Prefix string
	Dir    string
	Cgroup string // the lab's own, absolute
	BMC    BMCKind
	Locks  bool
	OwnDir bool // Dir is ours to remove
	Feeds  int  // of each host
	// TwoStores says that hosts have a second shared storage.
	TwoStores bool
	// Watchdogs says that hosts have a watchdog device.
	Watchdogs bool
	// LockLease is how long a dead host's locks stay.
	LockLease  time.Duration
	RootSquash bool
	Hosts      []HostInfo
}

// newSpec validates c and applies the defaults.
func newSpec(c Config) (*spec, error) {
	if c.Hosts == 0 {
		c.Hosts = 3
	}
	if c.BMC == "" {
		c.BMC = BMCSim
	}
	if c.Prefix == "" {
		c.Prefix = "hv-" + randomHex(2)
	}
	var errs []error
	if c.Hosts < 1 || c.Hosts > maxHosts {
		errs = append(errs, fmt.Errorf("%d hosts: want 1 to %d", c.Hosts, maxHosts))
	}
	if c.BMC != BMCSim && c.BMC != BMCGo && c.BMC != BMCRedfish {
		errs = append(errs, fmt.Errorf("BMC %q: want %q, %q or %q", c.BMC, BMCSim, BMCGo, BMCRedfish))
	}
	if !prefixPattern.MatchString(c.Prefix) {
		errs = append(errs, fmt.Errorf("prefix %q: want %s", c.Prefix, prefixPattern))
	}
	if c.Feeds < 0 || c.Feeds > maxFeeds {
		errs = append(errs, fmt.Errorf("%d feeds: want 0 to %d", c.Feeds, maxFeeds))
	}
	if c.LockLease < 0 {
		errs = append(errs, fmt.Errorf("lock lease %s: want 0 or more", c.LockLease))
	}
	if c.LockLease > 0 && c.NoLocks {
		errs = append(errs, errors.New("a lock lease needs locks that hold across hosts"))
	}
	errs = append(errs, checkDir(c.Dir))
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	root, err := cgroupRoot()
	if err != nil {
		return nil, err
	}
	s := &spec{
		Prefix: c.Prefix, Dir: c.Dir, BMC: c.BMC, Locks: !c.NoLocks, TwoStores: c.TwoStores, Feeds: c.Feeds, Watchdogs: c.Watchdogs,
		Cgroup: filepath.Join(root, c.Prefix), LockLease: c.LockLease, RootSquash: c.RootSquash,
	}
	if s.Dir == "" {
		if s.Dir, err = os.MkdirTemp("", "haven-lab-"); err != nil {
			return nil, fmt.Errorf("make state directory: %w", err)
		}
		s.OwnDir = true
	}
	for i := 1; i <= c.Hosts; i++ {
		s.Hosts = append(s.Hosts, s.newHost(i, c.Zones))
	}
	return s, nil
}

func checkDir(dir string) error {
	if dir == "" {
		return nil
	}
	if !filepath.IsAbs(dir) || len(dir) > maxDirPath || filepath.Clean(dir) != dir {
		return fmt.Errorf("state directory %q: want a clean absolute path of at most %d octets", dir, maxDirPath)
	}
	for _, hidden := range []string{"/run", HostStorePath, HostConfigDir, "/var/lib", "/var/cache", "/var/log", "/etc", "/proc", "/sys"} {
		if strings.HasPrefix(dir+"/", hidden+"/") {
			return fmt.Errorf("state directory %q: hosts do not see what is below %s", dir, hidden)
		}
	}
	if strings.ContainsAny(dir, " \t\n\"'\\$`,") {
		return fmt.Errorf("state directory %q: it must not need quoting", dir)
	}
	return nil
}

func (s *spec) newHost(i int, zones []string) HostInfo {
	name := fmt.Sprintf("h%d", i)
	h := HostInfo{
		Index: i, Name: name, UUID: newUUID(),
		Address:        fmt.Sprintf("10.77.0.%d", 10+i),
		StorageAddress: fmt.Sprintf("10.79.0.%d", 10+i),
		OOBAddress:     fmt.Sprintf("10.78.0.%d", 110+i),
		BMCAddress:     fmt.Sprintf("10.78.0.%d", 10+i),
		BMCUser:        "haven", BMCPassword: randomHex(6),
		BMCAdmin: "admin", BMCAdminSecret: randomHex(6),
		BMCCipherSuites: []int{3},
		Feeds:           s.newFeeds(),
		ConfigDir:       filepath.Join(s.hostDir(name), "etc-haven"),
		DataDir:         filepath.Join(s.hostDir(name), "var-lib-haven"),
		LogDir:          filepath.Join(s.hostDir(name), "log"),
	}
	h.DropLocksProgram = s.dropLocksProgram()
	h.NFSFenceProgram = s.nfsFenceProgram()
	if s.BMC == BMCGo {
		h.BMCCipherSuites = []int{3, 17}
	}
	if s.BMC == BMCRedfish {
		h.BMCCipherSuites, h.BMCCertificateFile = nil, filepath.Join(s.bmcDir(name), "tls.pem")
	}
	if len(zones) > 0 {
		h.Zone = zones[(i-1)%len(zones)]
	}
	return h
}

// checkPrograms refuses what a host's init could not run.
func checkPrograms(programs []Program) error {
	seen := map[string]bool{libvirtd: true}
	for _, p := range programs {
		switch {
		case !programPattern.MatchString(p.Name):
			return fmt.Errorf("program %q: want a name of %s", p.Name, programPattern)
		case seen[p.Name]:
			return fmt.Errorf("program %q: the name is taken", p.Name)
		case len(p.Args) == 0:
			return fmt.Errorf("program %q: no command", p.Name)
		case p.RestartAfter < 0:
			return fmt.Errorf("program %q: negative pause", p.Name)
		}
		seen[p.Name] = true
	}
	return nil
}

// checkMachine reports all missing prerequisites in one error.
func checkMachine(kind BMCKind) error {
	var errs []error
	if os.Geteuid() != 0 {
		errs = append(errs, errors.New("the lab needs root"))
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		errs = append(errs, err)
	}
	tools := []string{"ip", "nft", "nsenter", libvirtd, virtlogd, "virsh", "qemu-system-x86_64"}
	if kind == BMCSim {
		tools = append(tools, "ipmi_sim")
	}
	for _, t := range tools {
		if _, err := toolPath(t); err != nil {
			errs = append(errs, fmt.Errorf("%w (see packages.txt)", err))
		}
	}
	return errors.Join(errs...)
}

// toolPath finds a program in the system directories, ignoring PATH.
func toolPath(name string) (string, error) {
	for _, dir := range filepath.SplitList(systemPath) {
		if p, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return p, nil
		}
	}
	return "", fmt.Errorf("%s is not installed", name)
}

const systemPath = "/usr/sbin:/usr/bin:/sbin:/bin"

// systemEnv returns the environment of every lab process. Without GORACE, a helper built
// with the race detector, such as a BMC, would keep running for a second on exit.
func systemEnv() []string {
	return []string{"PATH=" + systemPath, "HOME=/root", "LC_ALL=C", "GORACE=atexit_sleep_ms=0"}
}

func randomHex(octets int) string {
	b := make([]byte, octets)
	_, _ = io.ReadFull(rand.Reader, b) // crypto/rand never fails
	return hex.EncodeToString(b)
}

func newUUID() string { return uuid.NewV4().String() }

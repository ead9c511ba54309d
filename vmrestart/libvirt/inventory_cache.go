package libvirt

import (
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// cachedDefinition is the inventory's cache entry for one domain definition.
type cachedDefinition struct {
	sha       string
	memory    uint64
	hugePages uint64
	vcpus     int
	macs      string
	hasPolicy bool // it has a haven element
	// presumedFull is the result of imagesIfOnlyFullPauses.
	presumedFull string
	// disks, copying, source and persistent are as in haven.VMInfo.
	disks      haven.DiskSum
	copying    bool
	source     string
	persistent bool
	// manager is its cloud manager if the domain is transient.
	manager haven.Manager
	readAt  time.Time
	// events and stored are the domain's count in Client.events, and its definition file, just before it was read.
	events int
	stored fileVersion
	// domainID and state are the domain's ID and state file when it was read, if it was active.
	domainID int32
	state    fileVersion
	// interfaces are those of the run with domainID.
	interfaces cachedInterfaces
}

// fileVersion is one version of a file of libvirt. It is zero if the file is not visible.
type fileVersion struct {
	inode    uint64
	size     int64
	modified time.Time
}

func versionOf(path string) fileVersion {
	info, err := os.Stat(path)
	if err != nil {
		return fileVersion{}
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return fileVersion{}
	}
	return fileVersion{inode: st.Ino, size: info.Size(), modified: info.ModTime()}
}

// showsChangesAfter reports whether each change of the file after t is certain to give another version.
func (v fileVersion) showsChangesAfter(t time.Time) bool {
	return !v.modified.IsZero() && t.Sub(v.modified) > mtimeResolution
}

// stateFile returns the version of the file in which libvirt keeps the state of an active domain.
func (c *Client) stateFile(name string) fileVersion {
	return versionOf(filepath.Join(c.opts.StateDir, name+".xml"))
}

// outdateDefinition makes the next inventory read one domain's definition.
func (c *Client) outdateDefinition(uuid lv.UUID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if count, counted := c.events[uuid]; counted { // Otherwise no read of it has begun.
		c.events[uuid] = count + 1
	}
}

// outdateAllDefinitions makes the next inventory read every definition.
func (c *Client) outdateAllDefinitions() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for uuid := range c.events {
		c.events[uuid]++
	}
}

// cachedDefinitionOf returns a domain's cache entry and the count of its events. From then on, its events are counted.
func (c *Client) cachedDefinitionOf(uuid lv.UUID) (def cachedDefinition, cached bool, events int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	events = c.events[uuid]
	c.events[uuid] = events
	def, cached = c.defs[uuid]
	return def, cached, events
}

// describeDefinition fills in what the definition says. It reads the definition again after an event of this domain,
// when one of libvirt's files of the domain has changed, or when it is old.
func (c *Client) describeDefinition(l *lv.Libvirt, d lv.Domain, state fileVersion, vm *haven.VMInfo) error {
	def, ok, events := c.cachedDefinitionOf(d.UUID)
	stored := versionOf(filepath.Join(c.opts.ConfigDir, d.Name+".xml"))
	hadEvent := def.events != events
	redefined := def.persistent != vm.Persistent || def.stored != stored
	liveStateChanged := def.domainID != d.ID || def.state != state
	outdated := hadEvent || redefined || liveStateChanged
	needsRead := !ok || outdated || time.Since(def.readAt) > c.maxAgeOf(d, &def)
	// While a call waits for a hung QEMU, no other can change the domain, and libvirt may not show its definition.
	cachedMayServe := ok && !redefined && !liveStateChanged
	if needsRead && cachedMayServe && monitorStuck(l, d) {
		needsRead = false
	}
	if needsRead {
		source, err := c.readSource(l, d, vm.Persistent)
		if err != nil && !FromLibvirt(err) && !errors.Is(err, ErrFailed) {
			return fmt.Errorf("read definition of %s: %w", d.Name, err)
		}
		if err != nil {
			return nil // The domain may have gone meanwhile. The empty checksum marks the definition as unread.
		}
		if sha := DefinitionSHA(source.XML); sha != def.sha {
			def = c.parseDefinition(vm, sha, source.XML)
			if drives, err := Drives(source.XML); err == nil {
				def.disks = DiskSum(drives)
			}
			def.presumedFull = imagesIfOnlyFullPauses(source.XML)
		}
		def.source, def.persistent = source.SHA, vm.Persistent
		def.copying = len(source.Mirrors) > 0
		def.interfaces = def.interfaces.updated(source)
		def.readAt = time.Now()
		def.events, def.stored = events, stored
		def.domainID, def.state = d.ID, state
		c.mu.Lock()
		c.defs[d.UUID] = def
		c.mu.Unlock()
	}
	vm.DefinitionSHA, vm.MemoryMiB, vm.VCPUs, vm.HasPolicy = def.sha, def.memory, def.vcpus, def.hasPolicy
	vm.DiskSum, vm.SourceSHA, vm.MACs = def.disks, def.source, def.macs
	vm.HugePagesMiB, vm.Copying = def.hugePages, def.copying
	if def.manager != haven.ManagerCloudStack || !vm.Persistent {
		vm.Manager = def.manager
	}
	return nil
}

// watchedAgeFactor multiplies DefinitionAge for a definition whose changes show in its files.
const watchedAgeFactor = 30

// maxAgeOf returns how long a cache entry is used while nothing shows a change. The UUID takes up to half off, so that
// the definitions of one inventory do not all expire in one later inventory.
func (c *Client) maxAgeOf(d lv.Domain, def *cachedDefinition) time.Duration {
	age := c.opts.DefinitionAge
	if def.stored.showsChangesAfter(def.readAt) && (d.ID == -1 || def.state.showsChangesAfter(def.readAt)) {
		age *= watchedAgeFactor
	}
	const steps = 256
	step := time.Duration(crc32.ChecksumIEEE(d.UUID[:]) % steps)
	return age - age/2/steps*step
}

func (c *Client) parseDefinition(vm *haven.VMInfo, sha string, xml []byte) cachedDefinition {
	p, err := Parse(xml)
	if err != nil {
		c.opts.Log.Warn("definition cannot be read", "vm", vm.ID, "name", vm.Name, "error", err)
		return cachedDefinition{sha: sha}
	}
	_, found, err := Policy(xml)
	return cachedDefinition{
		sha: sha, memory: p.MemoryMiB, hugePages: p.hugePagesKiB >> 10, vcpus: p.VCPUs, macs: p.MACs,
		hasPolicy: found || err != nil, manager: ManagerOf(xml, false),
	}
}

// cachedStopReason is the result of stopReasonFromLog for one version of a log, and one reason from libvirt.
type cachedStopReason struct {
	log            fileVersion
	libvirtsReason string
	reason, signal string
}

// describeStopReason is stopReasonFromLog, but reads the log only if it or libvirt's reason has changed.
func (c *Client) describeStopReason(d lv.Domain, vm *haven.VMInfo) {
	if !stopReasonNeedsLog(vm) {
		return
	}
	now := cachedStopReason{log: versionOf(filepath.Join(c.opts.LogDir, d.Name+".log")), libvirtsReason: vm.Reason}
	c.mu.Lock()
	last, cached := c.stopReasons[d.UUID]
	c.mu.Unlock()
	if cached && last.log == now.log && last.libvirtsReason == now.libvirtsReason {
		vm.Reason, vm.Signal = last.reason, last.signal
		return
	}
	c.stopReasonFromLog(vm)
	now.reason, now.signal = vm.Reason, vm.Signal
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopReasons[d.UUID] = now
}

// forgetOtherDomains drops what is cached about domains that no longer exist.
func (c *Client) forgetOtherDomains(all []lv.Domain) {
	exists := make(map[lv.UUID]bool, len(all))
	for _, d := range all {
		exists[d.UUID] = true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	keepOnly(c.defs, exists)
	keepOnly(c.events, exists)
	keepOnly(c.jobless, exists)
	keepOnly(c.stopReasons, exists)
}

func keepOnly[V any](cache map[lv.UUID]V, exists map[lv.UUID]bool) {
	maps.DeleteFunc(cache, func(uuid lv.UUID, _ V) bool { return !exists[uuid] })
}

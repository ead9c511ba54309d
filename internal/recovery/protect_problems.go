package recovery

import (
	"errors"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// ProtectProblem is why the ledger lacks the present definition of a VM that it should protect or track.
type ProtectProblem struct {
	Host haven.HostID
	Name string
	Why  string
	// TooLarge is set if the ledger cannot keep the definition. It is not fetched again until it changes.
	TooLarge bool
	// Endangers is set if the VM should be protected, and the problem is not about to end by itself.
	Endangers bool
	// Outdated is set if the VM is protected, with an earlier definition.
	Outdated bool

	sha   string
	since time.Time
}

// problemLasts is how long the attempts to protect a VM must fail before that is more than a passing error.
const problemLasts = time.Minute

var errUnreadable = errors.New("its host cannot read its definition from libvirt")

// noteFailure records that an action to protect a VM has failed.
func (pr *protector) noteFailure(host haven.HostID, id haven.VMID, d Done) {
	info := d.Info
	if info.ID == "" { // The host has not described the VM.
		info, _ = pr.currentInventory(host).Find(id)
	}
	if info.ID != "" {
		pr.noteProblem(host, info, d.Err)
	}
}

// noteProblem records that a VM's definition did not get from a host into the ledger.
func (pr *protector) noteProblem(host haven.HostID, info haven.VMInfo, err error) {
	p := pr.problems[info.ID]
	if p.Host != host || p.sha != info.DefinitionSHA {
		p = ProtectProblem{Host: host, sha: info.DefinitionSHA, since: pr.now}
	}
	p.Name = info.Name
	p.Why = err.Error()
	p.TooLarge = errors.Is(err, ledger.ErrTooLarge)
	pr.problems[info.ID] = p
}

// noteUnreadable records a problem for a VM that should be protected, if its host reports it without a definition.
func (pr *protector) noteUnreadable(s *ledger.State, host haven.HostID, info haven.VMInfo) {
	if info.DefinitionSHA == "" && s.VMs[info.ID] == nil && WhyUnprotected(s, pr.cfg.ProtectAll, info) == UnprotectedUnread {
		pr.noteProblem(host, info, errUnreadable)
	}
}

// isTooLarge reports whether a VM still has the definition that the ledger could not keep.
func (pr *protector) isTooLarge(info haven.VMInfo) bool {
	p := pr.problems[info.ID]
	return p.TooLarge && p.sha == info.DefinitionSHA
}

// reportProblems forgets the problems that have ended, and puts the others into the output.
func (pr *protector) reportProblems(s *ledger.State) {
	if len(pr.problems) == 0 {
		return
	}
	pr.out.ProtectProblems = map[haven.VMID]ProtectProblem{}
	for id, p := range pr.problems {
		inv := pr.currentInventory(p.Host)
		info, listed := inv.Find(id)
		if !listed && !inv.Complete && pr.in.Hosts[p.Host].Connected { // libvirt lists nothing while a hook runs.
			pr.out.ProtectProblems[id] = p
			continue
		}
		vm := s.VMs[id]
		stored := vm != nil && vm.Definition.SHA == p.sha && !p.TooLarge
		if !listed || info.DefinitionSHA != p.sha || stored {
			delete(pr.problems, id)
			continue
		}
		wanted := WhyUnprotected(s, pr.cfg.ProtectAll, info) == UnprotectedUnread
		p.Outdated = vm != nil && !vm.Unprotected
		if p.Outdated {
			wanted = wanted && vm.Owner == p.Host && vm.Definition.SHA != p.sha
		}
		if !wanted {
			p.since = pr.now
		}
		p.Endangers = wanted && (p.TooLarge || pr.now.Sub(p.since) >= problemLasts)
		pr.problems[id] = p
		pr.out.ProtectProblems[id] = p
	}
}

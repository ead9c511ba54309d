package vms

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Limits of the failureLog.
const (
	keepFailures     = 24 * time.Hour
	maxFailures      = 4096
	maxFailureDetail = 400 // bytes
)

// failureLog remembers the failed migrations from this host, so that every master learns of them.
// The zero value is ready.
type failureLog struct {
	mu  sync.Mutex
	all []loggedFailure // oldest first
}

type loggedFailure struct {
	peer.MigrationFailure
	vm         haven.VMID
	definition string
	at         time.Time
}

// record notes how a migration ended. definition is the VM's DefinitionSHA.
func (fl *failureLog) record(q peer.MigrateRequest, definition string, err error, now time.Time) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if err == nil {
		// A target that accepts a VM which it had refused has been fixed, probably for the other VMs too.
		refusedThere := func(f loggedFailure) bool { return f.To == q.To && f.Repeats && !f.AnyTarget }
		fixed := slices.ContainsFunc(fl.all, func(f loggedFailure) bool { return f.vm == q.VM && refusedThere(f) })
		fl.all = slices.DeleteFunc(fl.all, func(f loggedFailure) bool { return f.vm == q.VM || (fixed && refusedThere(f)) })
		return
	}
	failure := peer.MigrationFailure{To: q.To, Epoch: q.Epoch, Detail: plain.Abbreviate(plain.Error(err), maxFailureDetail)}
	failure.Repeats, failure.AnyTarget = libvirt.WillRepeat(err)
	if errors.Is(err, transfer.ErrNotConverging) {
		failure.Repeats, failure.AnyTarget = true, true
	}
	fl.all = slices.DeleteFunc(fl.all, func(f loggedFailure) bool { return (f.vm == q.VM && f.To == q.To) || now.Sub(f.at) >= keepFailures })
	fl.all = append(fl.all[max(0, len(fl.all)+1-maxFailures):], loggedFailure{failure, q.VM, definition, now})
}

// of returns the recent failures of a VM with its present definition.
func (fl *failureLog) of(vm haven.VMInfo, now time.Time) (failures []peer.MigrationFailure) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	for _, f := range fl.all {
		if age := now.Sub(f.at); f.vm == vm.ID && f.definition == vm.DefinitionSHA && age < keepFailures {
			f.Age = client.MillisOf(age)
			failures = append(failures, f.MigrationFailure)
		}
	}
	return failures
}

package operator

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/ledger/backup"
	"github.com/haven-ha/haven/internal/plain"
)

// limitRestore reads the backup's header from the start of a large request, and allows the body the size that the
// header states. Any other file is therefore refused before it is in memory.
func limitRestore(start []byte) (int64, error) {
	// The start ends inside the file's string, since all other fields are short. Closing that string makes it valid
	// JSON, once an escape sequence that was cut in two is removed.
	const longestEscape = len(`\u002B`)
	if i := bytes.LastIndexByte(start, '\\'); i >= len(start)-longestEscape {
		start = start[:i]
	}
	var q struct{ File string }
	if err := json.Unmarshal(slices.Concat(start, []byte(`"}`)), &q); err != nil {
		return 0, fmt.Errorf(`the body must be JSON, with the backup as base64 in "file": %w`, err)
	}
	file, _ := base64.StdEncoding.DecodeString(q.File) // It ends too early, and the part before that suffices.
	h, _, err := backup.ReadHeader(file)
	if err != nil {
		return 0, err
	}
	if h.Size > client.MaxBackup {
		return 0, fmt.Errorf("the backup has %d bytes, more than the limit of %d", h.Size, client.MaxBackup)
	}
	return 2*int64(h.Size) + client.MaxSmallBytes, nil // That leaves room for base64, line breaks and escapes.
}

// restoreLedger replaces the ledger by a backup, as the next generation.
func (cm *Commands) restoreLedger(ctx context.Context, _ *api.Call, q client.Act) (answer client.Done, err error) {
	h, state, err := backup.Read(q.File)
	if err != nil {
		return answer, api.BadRequest(err)
	}
	if h.Cluster != cm.d.Config.Current().Cluster {
		return answer, api.Refused("the backup is from cluster %q, but this is %q", h.Cluster, cm.d.Config.Current().Cluster)
	}
	if why := cm.d.Consensus.PendingOperations(); why != "" && !q.Force {
		return answer, api.Refused("%s, and the restored ledger would not know of it; wait until it has finished, or use --force", why)
	}
	state, withoutSecrets, err := backup.OpenSecrets(state, cm.gossipKeys())
	if err != nil {
		return answer, api.Refused("cannot read the ledger in the backup: %s", err)
	}
	saved, _, err := ledger.ReadSnapshot(state)
	if err != nil {
		return answer, api.Refused("cannot read the ledger in the backup: %s", err)
	}
	hosts := cm.d.Hosts.All()
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { answer.Notes = restoreNotes(saved, s, hosts, withoutSecrets) })
	return answer, cm.d.Master.ReplaceLedger(ctx, h, state, q, cm.audit.recordStart)
}

// restoreNotes describes the changes since a backup that its restore does not undo, and what needs an
// operator afterwards. It follows [ledger.State.Renew]. withoutSecrets are the VMs whose secrets could not be decrypted.
func restoreNotes(saved, present *ledger.State, configured []haven.HostID, withoutSecrets []haven.VMID) (notes []string) {
	note := func(format string, names []string) {
		if len(names) > 0 {
			notes = append(notes, fmt.Sprintf(format, plain.JoinAtMost(slices.Sorted(slices.Values(names)), 20)))
		}
	}
	var unprotected, protected, maintained, removed, closed []string
	for _, id := range withoutSecrets {
		if replaced := saved.VMs[id] != nil && present.VMs[id] == nil; replaced || present.RecordOf(id) == nil {
			closed = append(closed, saved.RecordOf(id).Name)
		}
	}
	for id, vm := range saved.VMs {
		if protects(saved, id) && optedOut(present, id) {
			unprotected = append(unprotected, vm.Name)
		}
	}
	for id, vm := range present.VMs {
		if protects(present, id) && !protects(saved, id) {
			protected = append(protected, vm.Name)
		}
	}
	for id, was := range saved.Hosts {
		switch now := present.Hosts[id]; {
		case now == nil && !slices.Contains(configured, id):
			removed = append(removed, string(id))
		case now != nil && now.Maintenance != nil && was.Maintenance == nil:
			maintained = append(maintained, string(id))
		}
	}
	note("The cluster lacks the backup's gossip key, so these VMs have lost their console passwords and disk cookies: %s. "+
		"Those consoles get no port. Set a password and a listen address with 'virsh edit'.", closed)
	note("Still unprotected, unlike in the backup: %s. Change that with 'haven vm protect'.", unprotected)
	note("Still protected, unlike in the backup: %s. Change that with 'haven vm unprotect'.", protected)
	note("Still in maintenance, unlike in the backup: %s. End that with 'haven maintenance off'.", maintained)
	note("The backup has hosts that were removed since: %s. If they run no VM, use 'haven host release' and then 'haven host remove' for each.", removed)
	note("These tokens of the backup are not restored: %s. Replace any that you need with 'haven token create'.",
		slices.DeleteFunc(saved.TokenNames(), func(name string) bool { return present.Tokens[name] != nil }))
	if saved.Settings != nil && present.Settings != nil && !maps.Equal(saved.Settings.Values, present.Settings.Values) {
		notes = append(notes, fmt.Sprintf("The present settings stay, and differ from the backup's version %d. See 'haven config history'.", saved.Settings.Version))
	}
	if saved.Disarm != nil || present.Disarm != nil {
		notes = append(notes, "Recovery is disarmed. Enable it with 'haven arm'.")
	}
	return notes
}

// optedOut reports whether an operator has ended the protection of a VM.
func optedOut(s *ledger.State, id haven.VMID) bool {
	w := s.Overrides[id]
	return w != nil && w.Protect != nil && !*w.Protect
}

func protects(s *ledger.State, id haven.VMID) bool {
	vm := s.VMs[id]
	return vm != nil && !vm.Unprotected && !optedOut(s, id)
}

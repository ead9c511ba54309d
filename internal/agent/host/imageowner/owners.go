package imageowner

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const ownersInterval = 2 * time.Second

// RunOwners checks the owners of the shared files of this host's VMs until ctx ends.
func (w *Watcher) RunOwners(ctx context.Context) {
	for sleep.For(ctx, ownersInterval) {
		vms := w.d.Machine.ActiveVMs()
		w.markContested(vms)
		w.findDeletableTPMs(vms)
		w.checkOwners(ctx, vms)
	}
}

func (w *Watcher) checkOwners(ctx context.Context, vms []libvirt.ActiveVM) {
	taken, err := w.d.Machine.CheckOwners(ctx, w.sharedFiles(vms))
	if err != nil && !w.checkFailed && ctx.Err() == nil {
		w.d.Log.Warn("cannot check the owners of the VMs' images", "error", err)
	}
	w.checkFailed = err != nil
	for _, file := range taken {
		if i := slices.IndexFunc(vms, func(vm libvirt.ActiveVM) bool { return vm.PID == file.PID }); i >= 0 {
			w.raiseAlarm(vms[i], file)
		}
	}
}

func (w *Watcher) sharedFiles(vms []libvirt.ActiveVM) (files []imagelock.Watched) {
	if len(vms) == 0 {
		return nil
	}
	mounts, _ := w.d.Machine.Mounts() // Without them, nothing is known to be shared.
	changesOwners := w.d.Machine.ChangesOwners()
	for _, vm := range vms {
		if vm.AsRoot { // Its files are meant to belong to root.
			continue
		}
		for _, path := range vm.Owned {
			place, shared := mounts.SharedPlace(path)
			if !shared {
				continue
			}
			file := imagelock.Watched{Path: path, Mount: place.Point, PID: vm.PID}
			if changesOwners && vm.Relabelled {
				file.UID = vm.UID
				file.GID = vm.GID
			}
			files = append(files, file)
		}
	}
	return files
}

func (w *Watcher) raiseAlarm(vm libvirt.ActiveVM, file imagelock.Taken) {
	n := recovery.Notice{
		Kind: notify.KindImageTaken, Alarm: true, Host: w.d.Host, VM: vm.VM,
		DedupKey: file.Path + " " + time.Now().UTC().Format(time.RFC3339),
		Title:    "An image was taken from " + vm.Name,
		Text: fmt.Sprintf("%s was given to root while %s used it on %s, as libvirt does after a failed 'virsh attach-disk' on another host. ",
			file.Path, vm.Name, w.d.Host),
	}
	if file.Error == "" {
		n.Text += "Haven has given it back, but the guest may have had I/O errors"
	} else {
		n.Text += "Haven cannot give it back: " + file.Error
		n.Advice = fmt.Sprintf("On the file server, make QEMU's user the owner of %s. Then reboot the guest and check its file systems.", plain.ShellQuote(file.Path))
	}
	w.d.Publish(n)
}

// markContested tells the hook which of the VMs the ledger knows to have the disks of another VM or copy.
func (w *Watcher) markContested(vms []libvirt.ActiveVM) {
	named := map[haven.VMID]bool{}
	w.d.ViewLedger(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			if vm.Hold.Reason == haven.HoldRunsTwice || vm.Hold.Reason == haven.HoldRest {
				named[vm.ID] = true
				named[vm.Hold.Writer] = true
			}
		}
	})
	var contested []haven.VMID
	for _, vm := range vms {
		if named[vm.VM] {
			contested = append(contested, vm.VM)
		}
	}
	if w.contestedSaved && slices.Equal(contested, w.contested) {
		return
	}
	err := w.d.Machine.SetContested(contested)
	if err != nil && !slices.Equal(contested, w.contested) {
		w.d.Log.Warn("cannot tell libvirt's hook which VMs run twice; stop them only with 'havend --destroy-copy'", "error", err)
	}
	w.contested = contested
	w.contestedSaved = err == nil
}

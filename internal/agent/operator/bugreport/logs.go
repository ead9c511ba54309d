package bugreport

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/plain"
)

// Logs says where a host's logs are. Each field is optional.
type Logs struct {
	// Haven and Libvirt return the recent journal of their services.
	Haven, Libvirt func(context.Context) ([]byte, error)
	// VMDir has libvirt's log of each VM.
	VMDir string
}

// Limits of the VMs' logs.
const maxVMLogs, maxVMLogBytes = 50, 64 << 10

func (b *bundle) addLogs(ctx context.Context, logs Logs) {
	b.addJournal(ctx, "journal.log", logs.Haven)
	b.addJournal(ctx, "libvirt/journal.log", logs.Libvirt)
	if logs.VMDir != "" {
		b.addVMLogs(ctx, logs.VMDir)
	}
}

func (b *bundle) addJournal(ctx context.Context, name string, read func(context.Context) ([]byte, error)) {
	if read == nil {
		b.noteOmission(name, errors.New("this host has no journal"))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	log, err := read(ctx)
	if err != nil {
		b.noteOmission(name, err)
		return
	}
	b.addLog(name, b.scrubber.Text(string(log)))
}

// addVMLogs adds the tail of each VM's log, the most recently modified first. It leaves half of the
// remaining space for incident recordings.
func (b *bundle) addVMLogs(ctx context.Context, dir string) {
	entries, err := os.ReadDir(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		b.noteOmission("the logs of the VMs", err)
	}
	var logs []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && strings.HasSuffix(e.Name(), ".log") {
			logs = append(logs, info)
		}
	}
	slices.SortStableFunc(logs, func(x, y fs.FileInfo) int { return y.ModTime().Compare(x.ModTime()) })
	reserved := b.bytesLeft() / 2
	for i, log := range logs {
		if ctx.Err() != nil {
			return
		}
		err := errNoRoom
		if i < maxVMLogs {
			err = b.addVMLog(dir, log, b.bytesLeft()-reserved)
		}
		if errors.Is(err, errNoRoom) {
			b.noteOmission("the logs of "+plain.Count(len(logs)-i, "VM"), err)
			return
		}
		b.noteOmission("the log of a VM", err)
	}
}

func (b *bundle) addVMLog(dir string, log fs.FileInfo, room int) error {
	f, err := os.Open(filepath.Join(dir, log.Name()))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // It was only read.
	end, err := io.ReadAll(io.NewSectionReader(f, max(0, log.Size()-maxVMLogBytes), maxVMLogBytes))
	if err != nil {
		return err
	}
	text := b.scrubber.Text(vmMessages(string(end)))
	if text == "" {
		return nil
	}
	return b.store("libvirt/qemu/"+b.scrubber.Text(log.Name()), []byte(text), room)
}

// vmMessage matches a line that libvirt or QEMU has dated, or that begins with QEMU's name.
var vmMessage = regexp.MustCompile(`(?m)^(\d{4}-\d\d-\d\d( [\d:.]+\+0000: |T[\d:.]+Z \S*(qemu|kvm))|(qemu[\w-]*|kvm|KVM|libvirt): |KVM internal error).*\n?`)

// vmMessages returns the messages in a VM's log. That leaves out QEMU's command line, which is as
// confidential as the definition, and the output of a guest's console, which may be in the same directory.
func vmMessages(log string) string { return strings.Join(vmMessage.FindAllString(log, -1), "") }

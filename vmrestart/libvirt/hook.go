package libvirt

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// HookTestVM is the domain that TestHook tries to start. The hook refuses it with HookTestReply.
const (
	HookTestVM    haven.VMID = "68617665-6e00-4000-8000-686f6f6b0000"
	HookTestReply string     = "this is only a test of Haven's hook, and it passed"
)

// hookTestDisk does not exist. If no hook refuses the test, libvirt does, before it runs QEMU.
const hookTestDisk = "/nonexistent/haven-hook-test"

const hookTestXML = `<domain type='%s'><name>haven-hook-test</name><uuid>%s</uuid><memory unit='MiB'>256</memory>
<os><type>hvm</type></os><devices><controller type='usb' model='none'/>
<disk type='file'><driver type='raw'/><source file='%s'/><target dev='vda' bus='virtio'/></disk></devices></domain>`

// TestHook reports whether the start of a domain reaches Haven through libvirt's hook. It starts nothing.
func (c *Client) TestHook(ctx context.Context) (bool, error) {
	const op = "test libvirt's hook"
	reached, err := call(ctx, c.slowCalls, op, func(_ context.Context, l *lv.Libvirt) (_ bool, err error) {
		for _, kind := range []string{"qemu", "kvm"} {
			_, err = l.DomainCreateXML(fmt.Sprintf(hookTestXML, kind, HookTestVM, hookTestDisk), lv.DomainStartPaused|lv.DomainStartAutodestroy)
			if err == nil || strings.Contains(err.Error(), hookTestDisk) {
				return false, nil
			}
			if strings.Contains(err.Error(), HookTestReply) {
				return true, nil
			}
		}
		return false, err
	})
	return reached, WrapCallError(op, err)
}

// FirmwarePathsIn is FirmwarePaths without a call to libvirt, for a domain that is about to start.
func (c *Client) FirmwarePathsIn(xml []byte) (nvram, tpmDir string, err error) {
	var d libvirtxml.Domain
	if err := d.Unmarshal(string(xml)); err != nil {
		return "", "", err
	}
	nvram, err = c.opts.nvramPath(&d)
	return nvram, c.opts.tpmPath(&d), err
}

// HasSavedMemory reports whether a domain has a managed-save image, without a call to libvirt.
func (c *Client) HasSavedMemory(name string) bool {
	_, err := os.Stat(c.managedSavePath(name))
	return err == nil
}

// ManagedSaveTime returns the modification time of a domain's managed-save image, or the zero time if it has none.
func (c *Client) ManagedSaveTime(name string) time.Time {
	image, err := os.Stat(c.managedSavePath(name))
	if err != nil {
		return time.Time{}
	}
	return image.ModTime()
}

func (c *Client) managedSavePath(name string) string {
	return filepath.Join(c.opts.SaveDir, name+".save")
}

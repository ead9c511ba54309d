package vmneeds_test

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"syscall"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

func TestRealAndSimulatedNeedsAgree(t *testing.T) {
	const vm, topID, baseID = "00000000-0000-4000-8000-000000000001", "f1:nfs4:1:::", "f1:nfs4:2:::"
	xml := []byte(`<domain type='qemu'><name>db</name><uuid>` + vm + `</uuid><memory unit='MiB'>16</memory><devices>
  <disk type='file'><source file='/srv/a'/><target dev='vda'/>
    <backingStore type='file'><source file='/srv/base'/><backingStore/></backingStore></disk>
  <interface type='bridge'><source bridge='br0'/><filterref filter='clean'/></interface></devices></domain>`)
	client := vmneeds.NewTestClient(t)
	for name, tt := range map[string]struct {
		top any
		id  string
		err error
	}{
		"present":   {top: topID, id: topID},
		"deleted":   {top: fs.ErrNotExist},
		"forbidden": {top: fs.ErrPermission},
		"failing":   {top: syscall.EIO, err: syscall.EIO},
	} {
		files := vmneeds.FileTable{"/srv/a": tt.top, "/srv/base": baseID}
		want := []haven.Need{
			{Kind: haven.NeedDisk, Name: "/srv/a", Value: tt.id},
			{Kind: haven.NeedDisk, Name: "/srv/base", Value: baseID},
			{Kind: vmneeds.NeedName, Name: "db", Value: vm},
			{Kind: vmneeds.NeedFilter, Name: "clean"},
		}
		for kind, needs := range map[string]interface {
			Of(context.Context, []byte) ([]haven.Need, error)
			WritableDisks(context.Context, []byte) ([]haven.WritableDisk, error)
		}{"real": vmneeds.Needs{Client: client, Files: files}, "simulated": world.Needs{Files: files}} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				got, err := needs.Of(t.Context(), xml)
				got = slices.DeleteFunc(got, func(n haven.Need) bool { return n.Kind == vmneeds.NeedEmulator }) // not simulated
				if !errors.Is(err, tt.err) || err == nil && !slices.Equal(got, want) {
					t.Errorf("needs: %v, %v; want %v, %v", got, err, want, tt.err)
				}
				disks, err := needs.WritableDisks(t.Context(), xml)
				identified := len(disks) == 1 && disks[0].Name == "/srv/a" && disks[0].ID != ""
				if !errors.Is(err, tt.err) || err == nil && !identified {
					t.Errorf("writable disks: %v, %v; want /srv/a with an identity, or the error %v", disks, err, tt.err)
				}
			})
		}
	}
}

package libvirt

import (
	"testing"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestStartStoresOnlySwitchedImagesOfTheLiveChanges(t *testing.T) {
	switched := map[string]bool{"committed layer": true, "pulled layer": true, "pivot keeps settings": true, "only disk exchanged": true}
	for _, c := range liveCases() {
		stored := domainXML(c.stored)
		merged, err := mergeLiveDevices(stored, domainXML(c.live))
		if err != nil {
			t.Fatal(err)
		}
		want := stored
		if switched[c.name] {
			want = merged
		}
		record := string(WithPersistent([]byte(merged), []byte(stored)))
		boot, persistent, err := splitDefinition(record)
		if err != nil || boot != merged || persistent != want {
			t.Errorf("%s: %v\n boots %s\nstores %s\n  want %s", c.name, err, boot, persistent, want)
		}
		if want == merged && record != merged {
			t.Errorf("%s: the record has a needless comment: %s", c.name, record)
		}
	}
}

// P10: a snapshot that Haven finds only after the failure reaches the persistent definition too.
func TestRevisedImageBecomesPersistent(t *testing.T) {
	base := libvirttest.FileDisk("/base", "raw", "")
	record, err := WithTopLayer(WithPersistent(libvirttest.DomainXML("", base+libvirttest.CDROM("/seed.iso")), libvirttest.DomainXML("", base)), "vda", FileLayer("/top", "qcow2"))
	if err != nil {
		t.Fatal(err)
	}
	persistent, err := Persistent(record)
	if err != nil {
		t.Fatal(err)
	}
	if drives, err := Drives(persistent); err != nil || len(drives) != 1 || drives[0].Layers[0] != FileLayer("/top", "qcow2") {
		t.Errorf("it stores %s, %v", persistent, err)
	}
}

func TestExchangedDiskKeepsItsController(t *testing.T) {
	const successor = "<disk device='disk'><source file='/b'/><target dev='sda' bus='scsi'/></disk><controller type='scsi' model='virtio-scsi'/>"
	got, err := withCurrentImages(domainXML(virtioDisk("vda", "/a", "")), domainXML(successor+libvirttest.CDROM("/seed.iso")))
	if err != nil || got != domainXML(successor) {
		t.Errorf("it stores %s, %v", got, err)
	}
}

func TestDamagedPersistentDefinitionIsAnError(t *testing.T) {
	for _, text := range []string{"", "not base64", "PGE+"} {
		if got, err := Persistent([]byte(domainXML("") + persistentPrefix + text + persistentSuffix)); err == nil {
			t.Errorf("%q gives %s", text, got)
		}
	}
}

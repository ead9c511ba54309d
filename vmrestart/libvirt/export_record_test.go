package libvirt

import "testing"

func TestExportKeepsEditsAndNoSecret(t *testing.T) {
	const (
		open   = "<graphics type='vnc' port='5901' passwd='s3cret'><listen type='address' address='::'/></graphics>"
		closed = consoleClosed + "<graphics type='vnc'><listen type='none'/></graphics>"
		disk   = "<disk type='file' device='disk'><source file='/srv/a.img'/><target dev='vda'/></disk>"
	)
	domain := func(cpus, devices string) []byte {
		return []byte("<domain><vcpu>" + cpus + "</vcpu><devices>" + devices + "</devices></domain>")
	}
	for name, tt := range map[string]struct{ record, want []byte }{
		"no password":  {domain("1", "<graphics type='vnc'/>"), domain("1", "<graphics type='vnc'/>")},
		"pending edit": {WithPersistent(domain("1", disk+open), domain("2", disk+open)), domain("2", disk+closed)},
		"other disks":  {WithPersistent(domain("1", disk+open), domain("2", open)), domain("1", disk+closed)},
		"cookies": {
			domain("1", "<disk><source><cookies>s3cret</cookies></source></disk>"),
			domain("1", "<disk><source><!-- Haven left out this disk's cookies. --></source></disk>"),
		},
	} {
		if got, err := Export(tt.record); err != nil || string(got) != string(tt.want) {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, tt.want)
		}
	}
}

func TestRecordWithoutSecretsKeepsBothDefinitions(t *testing.T) {
	const (
		open   = "<graphics type='spice' port='5901' passwd='s3cret'><listen type='address' address='::'/></graphics>"
		closed = consoleClosed + "<graphics type='spice'><listen type='none'/></graphics>"
	)
	domain := func(devices string) string { return "<domain><devices>" + devices + "</devices></domain>" }
	record := func(boot, stored string) string { return domain(boot) + persistentComment([]byte(domain(stored))) }
	for name, tt := range map[string]struct{ record, want string }{
		"no secret":            {record("<graphics type='vnc'/>", ""), record("<graphics type='vnc'/>", "")},
		"a password":           {domain(open), domain(closed)},
		"in both":              {record(open, open+"<rng/>"), record(closed, closed+"<rng/>")},
		"in a pending edit":    {record("", open), record("", closed)},
		"unreadable, with one": {"<domain>" + open, ""},
		"unreadable, without":  {"<domain>", "<domain>"},
		"cookies of UEFI variables": {
			"<domain><os><nvram><source><cookies>s3cret</cookies></source></nvram></os></domain>",
			"<domain><os><nvram><source><!-- Haven left out this disk's cookies. --></source></nvram></os></domain>",
		},
	} {
		if got := WithoutSecrets([]byte(tt.record)); string(got) != tt.want {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}

package fileid

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestExportsOfGaneshaAndSamba(t *testing.T) {
	root := fstest.MapFS{}
	for name, text := range map[string]string{
		"etc/ganesha/ganesha.conf": `# EXPORT { Path = /haven-test/comment; FSAL { Name = VFS; } }
			EXPORT { Export_Id = 1; Path = "/haven-test/my vms/"; Pseudo = /p; CLIENT { Clients = *; } FSAL { Name = VFS; } }
			EXPORT { Path = /; FSAL { Name = CEPH; } }
			%include "more.conf"
			%dir /etc/ganesha/exports`,
		"etc/ganesha/more.conf":      "%include ganesha.conf\nexport\n{\nfsal{name=xfs;}\npath=/haven-test/included; # why\n}",
		"etc/ganesha/exports/a.conf": "EXPORT { Path = /haven-test/listed; FSAL { Name = VFS; } }",
		"etc/samba/smb.conf": `[global]
			include = /etc/samba/shares.conf
			include = /haven-test/vms/smb.conf
			[srv]
			; path = /haven-test/comment
			Path = /haven-test/srv
			[cephfs]
			path = /
			vfs objects = acl_xattr ceph`,
		"etc/samba/shares.conf":      "[other]\ndirectory = \"/haven-test/other\"\n",
		"haven-test/vms/smb.conf":    "[on a mount that can hang]\npath = /haven-test/unread\n",
		"var/lib/samba/usershares/u": "#VERSION 2\npath=/haven-test/user\n",
	} {
		root[name] = &fstest.MapFile{Data: []byte(text)}
	}
	mounts := ParseMounts(servedMounts)
	exports := mounts.Exports(root)
	var got []string
	for _, e := range exports {
		got = append(got, e.Dir)
	}
	want := []string{
		"/haven-test/my vms", "/haven-test/included", "/haven-test/listed",
		"/haven-test/srv", "/haven-test/user", "/haven-test/other",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if export, _ := mounts.ExportOf("/haven-test/srv/own/qemu", exports); export != "/haven-test/srv" {
		t.Errorf("a mount below a share is in the export %q", export)
	}
}

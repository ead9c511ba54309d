package nfs4

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestIdentify(t *testing.T) {
	const usual = "rw,vers=4.2,rsize=65536,hard,proto=tcp,timeo=600,sec=sys,clientaddr=10.0.1.11,local_lock=none,addr=10.0.1.5,"
	type files = map[string]string
	for _, tt := range []struct {
		options string // these override the usual ones
		files   files
		want    string
	}{
		{"", nil, "[{10.0.1.5:2049 2 Linux NFSv4.2 kvm-01}] 10.0.1.11 <nil>"},
		{"vers=4.1,port=0,xprtsec=none,clientaddr=0.0.0.0", nil, "[{10.0.1.5:2049 1 Linux NFSv4.1 kvm-01}] invalid IP <nil>"},
		{"proto=tcp6,addr=fd00::5,port=12049", nil, "[{[fd00::5]:12049 2 "},
		{"", files{identifierFile: "(null)", uniqueIDFile: ""}, "[{10.0.1.5:2049 2 Linux NFSv4.2 kvm-01}]"},
		{"", files{identifierFile: "a", uniqueIDFile: "a"}, "[{10.0.1.5:2049 2 Linux NFSv4.2 a/kvm-01}]"},
		{"", files{identifierFile: "a", uniqueIDFile: "b\n"}, " a/kvm-01} {10.0.1.5:2049 2 Linux NFSv4.2 b\n/kvm-01}]"},
		{"", files{identifierFile: strings.Repeat("x", 64)}, " " + strings.Repeat("x", 63) + "/kvm-01}]"},
		{"", files{identifierFile: "a", hostNameFile: "localhost"}, " a/localhost}]"},
		{"", files{identifierFile + "/file": ""}, "identifier cannot be read"},
		{"", files{hostNameFile: "localhost.localdomain"}, "other NFS clients may have too"},
		{"", files{hostNameFile: "debian"}, "other NFS clients may have too"},
		{"vers=3", nil, "[] 10.0.1.11 the mount uses NFSv3"},
		{"vers=4.0", nil, "uses NFSv4.0"},
		{"sec=krb5p", nil, "Kerberos"},
		{"xprtsec=mtls", nil, "TLS"},
		{"proto=rdma6", nil, "RDMA, not TCP"},
		{"addr=::ffff:127.0.0.1", nil, "loopback"},
		{"addr=fe80::1%eth0", nil, "link-local"},
		{"addr=", nil, "does not show the server's address"},
		{"port=70000", nil, "does not show the server's address"},
	} {
		root := fstest.MapFS{hostNameFile: {Data: []byte("kvm-01\n")}}
		for name, text := range tt.files {
			root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := fmt.Sprint(Identify(root, strings.Split(usual+tt.options, ","))); !strings.Contains(got, tt.want) {
			t.Errorf("%s %q: got %q, want %q", tt.options, tt.files, got, tt.want)
		}
	}
}

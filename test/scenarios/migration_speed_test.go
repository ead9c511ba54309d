//go:build lab

package scenarios

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/test/lab"
)

// TestMigrationSpeed prints how long Haven and virsh take to migrate 1 GiB of used memory, and the CPU
// time of both hosts. "make migrations" runs it.
func TestMigrationSpeed(t *testing.T) {
	rounds, _ := strconv.Atoi(os.Getenv("HAVEN_MIGRATIONS"))
	if rounds < 1 {
		t.Skip("set HAVEN_MIGRATIONS to the number of rounds")
	}
	const mib = 1024
	s := newSite(t, options{level: "info"})
	s.whole()
	s.enableQEMUTLS()
	pair := s.slaves()
	from, to := pair[0], pair[1]
	g := s.filledGuest(from, "big", mib)
	cpuTime := func() (hosts, agents time.Duration) {
		for _, h := range pair {
			used, err := h.CPUTime()
			s.ok(err)
			_, agent := s.usage(h)
			hosts, agents = hosts+used, agents+agent
		}
		return hosts, agents
	}
	const plain, ours = "virsh migrate", "haven vm migrate"
	// measure returns the duration, the hosts' CPU time and the agents' part of that.
	measure := func(way string) [3]time.Duration {
		had := s.receivedMiB(to, "mgmt")
		hosts, agents := cpuTime()
		began := time.Now()
		if way == ours {
			s.migrateAll(to, g)
		} else {
			const uri = "qemu+unix:///system?socket="
			args := slices.Concat([]string{"-c", uri + from.LibvirtSocket()}, strings.Fields(way)[1:],
				[]string{"--live", "--persistent", "--auto-converge", g.Name, uri + to.LibvirtSocket(), "tcp://" + to.Address})
			if out, err := exec.CommandContext(t.Context(), "virsh", args...).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v\n%s", way, err, out)
			}
		}
		took := time.Since(began)
		hostsAfter, agentsAfter := cpuTime()
		if got := s.receivedMiB(to, "mgmt") - had; got < mib {
			t.Fatalf("%s sent only %d MiB", way, got)
		}
		s.arrived(to, g)
		from, to = to, from
		return [3]time.Duration{took, hostsAfter - hosts, agentsAfter - agents}
	}
	measure(plain) // The first one also pays for libvirt's probe of the emulator.
	ways := []string{plain, plain + " --tls", ours}
	t.Log("| Link | Command | Median, s | Against virsh | CPU of both hosts, s | Of that, agents |")
	for _, link := range []string{"unlimited", "1 Gbit/s"} {
		if link != "unlimited" {
			s.ok(s.lab.Each(func(h *lab.Host) error { return h.ShapeMgmt(t.Context(), 1000, 20*time.Millisecond) }))
		}
		results := map[string][][3]time.Duration{}
		for range rounds {
			for _, way := range ways {
				results[way] = append(results[way], measure(way))
			}
		}
		median := func(way string, column int) float64 {
			slices.SortFunc(results[way], func(a, b [3]time.Duration) int { return int(a[column] - b[column]) })
			return results[way][rounds/2][column].Seconds()
		}
		for _, way := range ways {
			t.Logf("| %s | `%s` | %.1f | %.2f | %.1f | %.1f |", link, way, median(way, 0), median(way, 0)/median(plain, 0), median(way, 1), median(way, 2))
		}
	}
	s.once(1, g)
}

// enableQEMUTLS sets the hosts up for "virsh migrate --tls".
func (s *site) enableQEMUTLS() {
	s.t.Helper()
	dir := filepath.Join(s.lab.Dir(), "qemu-tls")
	s.ok(os.Mkdir(dir, 0o755))
	write := func(name, kind string, der []byte, err error) {
		s.ok(err)
		s.ok(os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o644)) // QEMU reads them as its own user.
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	s.ok(err)
	ca := x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, NotBefore: time.Now(), NotAfter: time.Now().Add(24 * time.Hour), BasicConstraintsValid: true, IsCA: true}
	server := ca
	server.Subject.CommonName, server.IsCA = "qemu", false
	for _, h := range s.lab.Hosts() {
		server.IPAddresses = append(server.IPAddresses, net.ParseIP(h.Address))
	}
	for name, cert := range map[string]*x509.Certificate{"ca-cert.pem": &ca, "server-cert.pem": &server} {
		der, err := x509.CreateCertificate(rand.Reader, cert, &ca, key.Public(), key)
		write(name, "CERTIFICATE", der, err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	write("server-key.pem", "PRIVATE KEY", der, err)
	for _, h := range s.lab.Hosts() {
		s.shellOn(h, `printf '\nmigrate_tls_x509_cert_dir = "`+dir+`"\nmigrate_tls_x509_verify = 0\n' >>/etc/libvirt/qemu.conf`)
		s.ok(h.Kill(s.t.Context(), "libvirtd"))
		s.ok(h.WaitReady(s.t.Context()))
	}
}

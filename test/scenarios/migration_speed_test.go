//go:build lab

package scenarios

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

const (
	speedMiB = 1024
	byVirsh  = "virsh migrate"
	byHaven  = "haven vm migrate"
)

// TestMigrationSpeed prints how long Haven and virsh take to migrate 1 GiB of used memory, the guest's
// pause, and the CPU time of both hosts. "make migrations" runs it.
func TestMigrationSpeed(t *testing.T) {
	rounds, _ := strconv.Atoi(os.Getenv("HAVEN_MIGRATIONS"))
	if rounds < 1 {
		t.Skip("set HAVEN_MIGRATIONS to the number of rounds")
	}
	for _, row := range []struct {
		name string
		busy bool
		mbit int // 0 is unlimited
	}{{"idle", false, 0}, {"writing", true, 0}, {"gigabit", false, 1000}} {
		t.Run(row.name, func(t *testing.T) {
			s := newSite(t, options{level: "info"})
			s.enableQEMUTLS()
			term, pair := s.whole().Term, s.slaves()
			b := &speedBench{site: s, from: pair[0], to: pair[1], events: make(chan runEvent, 16)}
			b.guest = s.filledGuest(b.from, lab.GuestConfig{Name: "big", Busy: row.busy}, speedMiB)
			b.watchEvents(b.from)
			b.watchEvents(b.to)
			b.measure(byVirsh) // The first one also pays for libvirt's probe of the emulator.
			if row.mbit > 0 {
				s.ok(s.lab.Each(func(h *lab.Host) error { return h.ShapeMgmt(t.Context(), row.mbit, 20*time.Millisecond) }))
			}
			b.compare(rounds)
			s.once(1, b.guest)
			if now := s.whole().Term; now != term {
				t.Errorf("term %s became %s", term, now)
			}
		})
	}
}

// speedBench migrates one guest back and forth.
type speedBench struct {
	*site
	guest    *lab.Guest
	from, to *lab.Host
	events   chan runEvent
}

// runEvent is a STOP or RESUME event, with QEMU's own time stamp.
type runEvent struct {
	name    string
	seconds float64
}

// watchEvents passes on the events of a host until the test ends.
func (b *speedBench) watchEvents(h *lab.Host) {
	ctx, cancel := context.WithCancel(b.t.Context())
	cmd := exec.CommandContext(ctx, "stdbuf", "-oL", "virsh", "-c", "qemu+unix:///system?socket="+h.LibvirtSocket(),
		"qemu-monitor-event", "--loop", "--regex", "--event", "^(STOP|RESUME)$")
	out, err := cmd.StdoutPipe()
	b.ok(err)
	b.ok(cmd.Start())
	b.t.Cleanup(func() {
		cancel()
		_ = cmd.Wait()
	})
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var e runEvent
			if _, err := fmt.Sscanf(lines.Text(), "event %s at %f", &e.name, &e.seconds); err == nil {
				b.events <- e
			}
		}
	}()
}

// pause waits until the guest runs on the target, and returns for how many seconds it was stopped.
func (b *speedBench) pause() float64 {
	at := map[string]float64{}
	for len(at) < 2 {
		select {
		case e := <-b.events:
			at[e.name] = e.seconds
		case <-time.After(3 * time.Minute):
			b.t.Fatalf("QEMU reported only %v", at)
		}
	}
	return at["RESUME"] - at["STOP"]
}

func (b *speedBench) cpuTime() (hosts, agents time.Duration) {
	for _, h := range []*lab.Host{b.from, b.to} {
		used, err := h.CPUTime()
		b.ok(err)
		_, agent := b.usage(h)
		hosts, agents = hosts+used, agents+agent
	}
	return hosts, agents
}

// measure migrates the guest once, and returns its figures in seconds.
func (b *speedBench) measure(command string) map[string]float64 {
	had := b.receivedMiB(b.to, "mgmt")
	hosts, agents := b.cpuTime()
	began := time.Now()
	var pause float64
	if command == byHaven {
		to := haven.HostID(b.to.Name)
		b.ok(b.api.Post(b.t.Context(), to, "/v1/vms/"+b.guest.Name+"/migrate", client.Act{By: "op", To: to}, nil))
		pause = b.pause() // Polling the API during the copy would take CPU time from it.
		b.arrived(b.to, b.guest)
	} else {
		const uri = "qemu+unix:///system?socket="
		args := slices.Concat([]string{"-c", uri + b.from.LibvirtSocket()}, strings.Fields(command)[1:],
			[]string{"--live", "--persistent", "--auto-converge", b.guest.Name, uri + b.to.LibvirtSocket(), "tcp://" + b.to.Address})
		if out, err := exec.CommandContext(b.t.Context(), "virsh", args...).CombinedOutput(); err != nil {
			b.t.Fatalf("%s: %v\n%s", command, err, out)
		}
		pause = b.pause()
	}
	took := time.Since(began)
	hostsAfter, agentsAfter := b.cpuTime()
	if got := b.receivedMiB(b.to, "mgmt") - had; got < speedMiB {
		b.t.Fatalf("%s sent only %d MiB", command, got)
	}
	b.arrived(b.to, b.guest)
	b.from, b.to = b.to, b.from
	return map[string]float64{
		"time": took.Seconds(), "pause": pause, "hosts": (hostsAfter - hosts).Seconds(), "agents": (agentsAfter - agents).Seconds(),
	}
}

// compare prints the medians of each command, and its longest pause.
func (b *speedBench) compare(rounds int) {
	commands := []string{byVirsh, byVirsh + " --tls", byHaven}
	results := map[[2]string][]float64{}
	for range rounds {
		for _, command := range commands {
			for figure, value := range b.measure(command) {
				key := [2]string{command, figure}
				results[key] = append(results[key], value)
			}
		}
	}
	median := func(command, figure string) float64 {
		return slices.Sorted(slices.Values(results[[2]string{command, figure}]))[rounds/2]
	}
	b.t.Log("| Command | Time, s | Against virsh | Against --tls | Pause, s | Longest pause, s | CPU of both hosts, s | Of that, agents |")
	for _, c := range commands {
		took := median(c, "time")
		b.t.Logf("| `%s` | %.1f | %.2f | %.2f | %.3f | %.3f | %.1f | %.1f |", c, took, took/median(commands[0], "time"), took/median(commands[1], "time"),
			median(c, "pause"), slices.Max(results[[2]string{c, "pause"}]), median(c, "hosts"), median(c, "agents"))
	}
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

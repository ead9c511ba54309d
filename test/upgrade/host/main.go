// Host is one machine of the upgrade test: a real agent with its files, sockets
// and fence devices, and a VM manager in memory. The test runs it as it was built
// from two versions of this repository, so what follows must not change its
// meaning: the flags, and the words that it takes on its input, one on each line,
// each answered with one line.
//
//	run UUID NAME    a user starts a VM here, with the disk NAME.img in --disks
//	cut IP           nothing passes between here and that address any more
//	join IP          the reverse
//	vms              the VMs that run here
//	ledger           index, level and fingerprint of this agent's copy of the ledger
//	stop             the agent leaves; the VMs run on, in the file of --vms
//
// It ends with its input.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/stores"
	"github.com/haven-ha/haven/internal/hostinfo/diskhealth"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
	"github.com/haven-ha/haven/internal/testkit/loopnet"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/storagebeat"
)

// version is set by the build.
var version = "dev"

const storeChild = "store-child"

func main() {
	if len(os.Args) > 1 && os.Args[1] == storeChild {
		os.Exit(storagebeat.ChildMain(os.Args[2:], os.Stdin, os.Stdout, stores.Types()...))
	}
	if err := run(os.Args[1:], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "host:", err)
		os.Exit(1)
	}
}

// host is the machine.
type host struct {
	vmsFile string
	disks   string
	net     *loopnet.Net
	machine *world.Machine
	agent   *agent.Agent
	// end ends the agent, and ended gives its error once.
	end   context.CancelFunc
	ended chan error
}

func run(args []string, in io.Reader, out io.Writer) error {
	flags := flag.NewFlagSet("host", flag.ContinueOnError)
	path := flags.String("config", "", "configuration `file`")
	name := flags.String("host", "", "`name` of this host")
	boots := flags.Int("boots", 1, "`number` of boots of the machine until now")
	disks := flags.String("disks", "", "`directory` with the disks of all VMs")
	vms := flags.String("vms", "", "`file` with the VMs that run on while there is no agent")
	if err := flags.Parse(args); err != nil {
		return err
	}
	cfg, err := config.Load(*path)
	if err != nil {
		return err
	}
	h := &host{vmsFile: *vms, disks: *disks, net: loopnet.New(), machine: world.New(nil).Add(haven.HostID(*name), 8192), ended: make(chan error, 1)}
	for range *boots {
		h.machine.PowerOff()
		h.machine.PowerOn()
	}
	if err := h.resume(); err != nil {
		return err
	}
	closeParts, err := h.open(cfg, haven.HostID(*name))
	if err != nil {
		return err
	}
	defer closeParts()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	h.end = cancel
	go func() { h.ended <- h.agent.Run(ctx) }()
	return h.listen(in, out)
}

// open makes the agent of real parts, but for the VM manager and the network.
func (h *host) open(cfg *config.Config, name haven.HostID) (closeParts func(), err error) {
	self, ok := cfg.Host(name)
	if !ok {
		return nil, fmt.Errorf("host %q is not configured", name)
	}
	parts := system.Real{
		Config: cfg, Host: name, Version: version, StoreChild: []string{"/proc/self/exe", storeChild},
		Log: slog.New(slog.NewTextHandler(os.Stderr, nil)).With("self", name),
	}
	d, closeParts, err := parts.Open()
	if err != nil {
		return nil, err
	}
	_, d.Boot = h.machine.On()
	if opened := d.Hypervisor; opened != nil {
		d.Hypervisor = fakehost.Host{Machine: h.machine, DiskErrors: diskhealth.In(cfg.DataDir)}.Hypervisor(&d)
		d.Hypervisor.Guard, d.Hypervisor.Probe = opened.Guard, opened.Probe // These use real files.
	}
	d.Net, d.Echo, d.UUID = h.net.Stack(self.Address), nil, "" // all hosts are one machine
	d.Helper = func(ctx context.Context, other haven.HostID) (haven.Tri, string) {
		o, _ := cfg.Host(other)
		conn, err := d.Net.DialContext(ctx, "tcp", netip.AddrPortFrom(o.Address, uint16(cfg.API.Port)).String())
		if err != nil {
			return haven.No, err.Error()
		}
		_ = conn.Close() // nothing was sent
		return haven.Yes, "it answers"
	}
	if h.agent, err = agent.New(d); err != nil {
		closeParts()
		return nil, err
	}
	return closeParts, nil
}

// listen does what it is told, until the input or the agent ends.
func (h *host) listen(in io.Reader, out io.Writer) error {
	lines := make(chan string)
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(in); s.Scan(); {
			lines <- s.Text()
		}
	}()
	for {
		select {
		case err := <-h.ended:
			return fmt.Errorf("the agent ended: %w", err)
		case line, ok := <-lines:
			if !ok {
				return nil
			}
			answer, err := h.obey(strings.Fields(line))
			if err != nil {
				answer = "error: " + err.Error()
			}
			fmt.Fprintln(out, answer)
			if line == "stop" {
				return err
			}
		}
	}
}

func (h *host) obey(words []string) (string, error) {
	switch {
	case len(words) == 3 && words[0] == "run":
		xml := world.XML(haven.VMID(words[1]), words[2], 512)
		_, err := h.machine.UserStart(bytes.ReplaceAll(xml, []byte("/shared"), []byte(h.disks)))
		return "ok", err
	case len(words) == 2 && (words[0] == "cut" || words[0] == "join"):
		addr, err := netip.ParseAddr(words[1])
		h.net.Cut(addr, words[0] == "cut")
		return "ok", err
	case len(words) == 1 && words[0] == "vms":
		running, err := h.running()
		names := make([]string, 0, len(running))
		for id := range running {
			names = append(names, string(id))
		}
		return strings.Join(names, " "), err
	case len(words) == 1 && words[0] == "ledger":
		var level int
		h.agent.Ledger().View(func(s *ledger.State, _ ledger.Position) { level = s.Level })
		at, sum, err := h.agent.Ledger().Fingerprint()
		return fmt.Sprintf("%d %d %s", at.Index, level, sum), err
	case len(words) == 1 && words[0] == "stop":
		return "ok", h.stop()
	}
	return "", fmt.Errorf("%q is not understood", words)
}

// running are the definitions of the VMs that run.
func (h *host) running() (map[haven.VMID][]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	vms := h.machine.Hypervisor()
	inv, err := vms.Inventory(ctx)
	if err != nil {
		return nil, err
	}
	all := map[haven.VMID][]byte{}
	for _, vm := range inv.VMs {
		if !vm.State.Present() {
			continue
		}
		if all[vm.ID], err = vms.Definition(ctx, vm.ID); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// stop ends the agent as an upgrade does, and leaves the VMs to its successor.
func (h *host) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	told := h.agent.Leave(ctx, haven.LeaveStopped)
	h.end()
	if err := errors.Join(told, <-h.ended); err != nil {
		fmt.Fprintln(os.Stderr, "host: the agent did not end well:", err)
	}
	vms, err := h.running()
	if err != nil {
		return err
	}
	data, err := json.Marshal(vms)
	if err != nil {
		return err
	}
	return os.WriteFile(h.vmsFile, data, 0o600)
}

// resume finds the VMs that ran on.
func (h *host) resume() error {
	data, err := os.ReadFile(h.vmsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var vms map[haven.VMID][]byte
	if err := json.Unmarshal(data, &vms); err != nil {
		return err
	}
	for _, xml := range vms {
		if _, err := h.machine.UserStart(xml); err != nil {
			return err
		}
	}
	return nil
}

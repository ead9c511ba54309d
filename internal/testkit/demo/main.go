// Package demo is the program haven-demo: a cluster on one machine, which is broken by
// hand on the dashboard or by a script. It needs no root, no KVM and no network but loopback.
//
// The agents are real, with gossip, Raft, TLS, heartbeats in a directory and IPMI over UDP.
// The hosts, libvirt and the BMCs are simulated in this process, so that power can be cut.
package demo

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/haven-ha/haven/internal/daemon/stdflag"
	"github.com/haven-ha/haven/internal/daemon/version"
	"github.com/haven-ha/haven/storagebeat"
)

// storeChild is the hidden argument of a store's child process.
const storeChild = "store-child"

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

// Main runs the program and returns its exit code.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == storeChild {
		return storagebeat.ChildMain(args[1:], stdin, stdout)
	}
	// Store children ignore these signals. A second one ends this process at
	// once, and them with it.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	context.AfterFunc(ctx, stop)
	return run(ctx, args, stdout, stderr)
}

// options are what the command line says.
type options struct {
	hosts, vms      int
	dir             string
	listen          string
	only            string
	script, version bool
}

const about = `Run a Haven cluster of simulated hosts on this machine, and break it on the
dashboard. It needs no root and no KVM, and listens on loopback only.`

// flags returns the flags that fill in the options.
func (o *options) flags() *flag.FlagSet {
	flags := flag.NewFlagSet("haven-demo", flag.ContinueOnError)
	flags.IntVar(&o.hosts, "hosts", 5, "`number` of hosts, 3 to 16")
	flags.IntVar(&o.vms, "vms", 16, "`number` of VMs, 2 to 200")
	flags.StringVar(&o.dir, "dir", "", "keep logs and data in this `directory` (default: a temporary one, removed at the end)")
	flags.StringVar(&o.listen, "listen", "", "loopback `address:port` of the dashboard (default: "+usualListen+", or a free port)")
	flags.StringVar(&o.only, "only", "", "with --script, play only this kind of `failure`: power or mains")
	flags.BoolVar(&o.script, "script", false, "play two power cuts and a loss of mains in the terminal; exit 0 only if every VM runs again exactly once")
	flags.BoolVar(&o.version, "version", false, "print the version and exit")
	return flags
}

func (o *options) validate() (err error) {
	switch {
	case o.hosts < 3 || o.hosts > 16:
		err = errors.New("--hosts: want 3 to 16; with fewer, no majority is left when one dies")
	case o.vms < 2 || o.vms > 200:
		err = errors.New("--vms: want 2 to 200")
	case o.only != "" && o.only != onlyPower && o.only != onlyMains:
		err = fmt.Errorf("--only %q: want %s or %s", o.only, onlyPower, onlyMains)
	case o.only != "" && !o.script:
		err = errors.New("--only needs --script")
	case o.listen != "" && !loopback(o.listen):
		err = fmt.Errorf("--listen %s: want a loopback address and a port, such as %s; the demo's dashboard has no login", o.listen, usualListen)
	}
	return err
}

func loopback(addr string) bool {
	ap, err := netip.ParseAddrPort(addr)
	return err == nil && ap.Addr().IsLoopback()
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var o options
	if code, ok := stdflag.Parse(o.flags(), about, args, stdout, stderr); !ok {
		return code
	}
	switch err := o.validate(); {
	case err != nil:
		fmt.Fprintf(stderr, "haven-demo: %v\nSee 'haven-demo --help'.\n", err)
		return exitUsage
	case o.version:
		fmt.Fprintln(stdout, version.Of(""))
		return exitOK
	}
	if err := play(ctx, o, stdout); err != nil {
		fmt.Fprintln(stderr, "haven-demo:", err)
		return exitFailed
	}
	return exitOK
}

// play runs the cluster and what was asked for, and cleans up.
func play(ctx context.Context, o options, out io.Writer) (err error) {
	dir, remove, err := workDir(o.dir)
	if err != nil {
		return err
	}
	var listener net.Listener
	if !o.script {
		if listener, err = listen(o.listen); err != nil {
			return errors.Join(fmt.Errorf("cannot open the dashboard's port; choose another with --listen: %w", err), remove())
		}
	}
	// After a failure the logs are worth more than a tidy disk.
	defer func() {
		if err == nil || ctx.Err() != nil {
			err = errors.Join(err, remove())
		} else {
			err = fmt.Errorf("%w\nThe agents' logs are in %s", err, dir)
		}
	}()
	d, err := newDemo(o, dir)
	if err != nil {
		if listener != nil {
			err = errors.Join(err, listener.Close())
		}
		return err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	fmt.Fprint(out, d.whatIsReal())
	if o.script {
		return d.script(ctx, o.only, out)
	}
	return d.serve(ctx, listener, out)
}

// workDir makes the directory that everything is written to.
func workDir(dir string) (path string, remove func() error, err error) {
	if dir != "" {
		if _, err := os.Stat(filepath.Join(dir, "store")); err == nil {
			return "", nil, fmt.Errorf("--dir %s holds an earlier run, which cannot be resumed; remove it or choose another directory", dir)
		}
		return dir, func() error { return nil }, os.MkdirAll(dir, 0o700)
	}
	if dir, err = os.MkdirTemp("", "haven-demo-"); err != nil {
		return "", nil, fmt.Errorf("cannot make a temporary directory; name one with --dir: %w", err)
	}
	return dir, func() error { return os.RemoveAll(dir) }, nil
}

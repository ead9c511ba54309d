package sim_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain/holds"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/test/contract/wording"
)

// localSocket is an agent's socket for root, in virtual time.
type localSocket struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
	// served is set once the agent accepts connections. An agent that fails to start never does.
	served atomic.Bool
	// earlier is the socket of the host's previous start, which may succeed after this one has failed.
	earlier *localSocket
}

func (s *localSocket) Addr() net.Addr { return &net.UnixAddr{Net: "unix"} }

func (s *localSocket) Close() error {
	s.once.Do(func() { close(s.closed) })
	return nil
}

func (s *localSocket) Accept() (net.Conn, error) {
	s.served.Store(true)
	select {
	case conn := <-s.conns:
		return conn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// dial connects to the newest agent of the host that serves its socket.
func (s *localSocket) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	for socket := s; socket != nil; socket = socket.earlier {
		if !socket.served.Load() {
			continue
		}
		select {
		case socket.conns <- far:
			return near, nil
		case <-socket.closed:
		}
	}
	return nil, syscall.ECONNREFUSED
}

// desk is root on the first master, who reads the mail and types commands.
type desk struct {
	*sim.Cluster
	t       *testing.T
	at      *sim.Host
	h       *sim.Host // in trouble
	mail    inbox
	sockets sync.Map // by *sim.Host
	// expected matches the safety violations that the script's own user commits.
	expected string
	// edit changes the configuration of agents that start.
	edit    atomic.Pointer[func(*config.Config)]
	noHook  atomic.Bool
	cleanUp func()
}

const (
	typedAnswer   = "maria"
	typedPassword = "new password"
)

func (*desk) Line(context.Context, string) (string, error)     { return typedAnswer, nil }
func (*desk) Password(context.Context, string) (string, error) { return typedPassword, nil }

func atDesk(t *testing.T, setUp func(*sim.Scenario), script func(*desk)) {
	t.Helper()
	race.Skip(t)
	t.Parallel()
	d := &desk{t: t}
	s := sim.Scenario{Seed: 1, VMs: 3, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) {
		d.Cluster, d.at, d.h = c, c.Master(), c.Follower()
		if script(d); d.cleanUp != nil {
			d.cleanUp()
		}
	}}
	if setUp != nil {
		setUp(&s)
	}
	wrap := s.Wrap
	s.Wrap = func(h *sim.Host, deps *agent.Deps) {
		if wrap != nil {
			wrap(h, deps)
		}
		d.connect(h, deps)
		if deps.Notifier == nil {
			deps.Notifier = &d.mail
		}
		if d.noHook.Load() {
			deps.Hypervisor.Guard.Test = func(context.Context, bool) error { return errors.New("the hook is not installed") }
		}
		if edit := d.edit.Load(); edit != nil {
			cfg := *deps.Config
			cfg.Hosts, deps.Config = maps.Clone(cfg.Hosts), &cfg
			(*edit)(&cfg)
		}
	}
	r := sim.Play(t, repeatable(t, s))
	for _, v := range r.Violations {
		if d.expected == "" || !regexp.MustCompile(d.expected).MatchString(v) {
			t.Error(v)
		}
	}
	if *flagTrace {
		t.Log(r.Transcript(false))
	}
}

// connect gives an agent that starts its local socket, unless another desk has done so.
func (d *desk) connect(h *sim.Host, deps *agent.Deps) {
	if deps.Local == nil {
		socket := &localSocket{conns: make(chan net.Conn), closed: make(chan struct{})}
		if earlier, found := d.sockets.Load(h); found {
			socket.earlier = earlier.(*localSocket)
		}
		deps.Local = socket
	}
	d.sockets.Store(h, deps.Local)
}

func (d *desk) vm() haven.VMID { return sim.VMID(d.h.N()) }

func (d *desk) fill(text string) string {
	return strings.NewReplacer("{host}", string(d.h.ID), "{vm}", fmt.Sprint("vm", d.h.N())).Replace(text)
}

// haven runs a command line with the real CLI.
func (d *desk) haven(line string, terminal bool) (code int, output string) {
	var out strings.Builder
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		socket, _ := d.sockets.Load(d.at) // The agent may restart during a command.
		return socket.(*localSocket).dial(ctx, network, address)
	}
	args := regexp.MustCompile(`'[^']*'|\S+`).FindAllString(d.fill(line), -1)
	for i := range args {
		args[i] = strings.Trim(args[i], "'")
	}
	env := cli.Env{
		Args: args[1:], Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Now: time.Now, Dial: dial,
		Getenv: func(name string) string {
			return map[string]string{"HAVEN_SOCKET": "local", "HAVEN_CONFIG": "none.yaml"}[name]
		},
	}
	if terminal {
		env.Terminal, env.Stdin = d, strings.NewReader(d.fill("{host}\n"))
	}
	defer d.AskingForPower(d.at, d.h)()
	code = cli.Run(context.Background(), env)
	d.t.Logf("$ %s (exit %d)\n%s", d.fill(line), code, &out)
	return code, out.String()
}

// expect runs a command without a terminal. Its output must match each pattern, or not if that begins with "!".
func (d *desk) expect(line string, want int, patterns ...string) string {
	code, out := d.haven(line, false)
	if code != want {
		d.Broken("%s exits with %d, want %d", line, code, want)
	}
	for _, p := range patterns {
		if p, not := strings.CutPrefix(p, "!"); regexp.MustCompile(d.fill(p)).MatchString(strings.Join(strings.Fields(out), " ")) == not {
			d.Broken("%s: matches %q: %t", line, p, not)
		}
	}
	return out
}

var (
	onlyShows = regexp.MustCompile(`^haven (status|hosts|vms|vm show|explain|incidents|capacity|plan|rebalance$|doctor|raft$|config show|fence (status|test|blink))`)
	// needsPerson matches what must not run unless someone answers its questions.
	needsPerson = regexp.MustCompile(`^haven (fence confirm|fence off|host release|config set-password)`)
	// notSimulated matches commands that work on real files, which test/cli runs, and the bare names of commands.
	notSimulated = regexp.MustCompile(`^haven (store check|store add$|pki |config set$|fence confirm$)|^(systemctl|havend) `)
)

// read returns every command that the status and the mail lead to, and runs those that change nothing.
func (d *desk) read() []string {
	all := []string{"haven status --verbose", d.fill("haven explain {host}")}
	add := func(text string) {
		for _, c := range wording.Commands(text) {
			if !slices.Contains(all, c.Line) {
				all = append(all, c.Line)
			}
		}
	}
	d.mail.mu.Lock()
	for _, e := range d.mail.events {
		if e.Incident == "" || d.Master() == d.at { // A master that loses its quorum may announce an incident that it cannot record.
			add(e.Text + "\n" + e.Do)
		}
	}
	d.mail.mu.Unlock()
	for i := 0; i < len(all); i++ {
		line := all[i]
		if regexp.MustCompile(` (HOST|VM|NAME|STORE|WHY)\b|\{(host|vm)}`).MatchString(line) {
			d.Broken("%q has a placeholder", line)
		} else if onlyShows.MatchString(line) {
			code, out := d.haven(line, false)
			findsFault := code == cli.ExitUnhealthy || code == cli.ExitFailed && strings.HasPrefix(line, "haven fence")
			if add(out); code != cli.ExitOK && !findsFault && i != 1 {
				d.Broken("%s exits with %d: %s", line, code, out)
			}
		}
	}
	return all
}

// follow runs a command that changes something.
func (d *desk) follow(line string, terminal bool) {
	words := strings.Fields(line)
	switch {
	case line == "systemctl start havend":
		d.h.StartAgent()
	case strings.HasPrefix(line, "havend --destroy-copy "):
		d.virsh("destroy", words[2])
	case words[0] == "virsh":
		d.virsh(words[1], words[2])
	default:
		if needsPerson.MatchString(line) {
			if code, out := d.haven(line, false); code == cli.ExitOK || !strings.Contains(out, "--") {
				d.Broken("without a terminal, %s exits with %d and names no flag: %s", line, code, out)
			}
			terminal = true
		}
		if code, out := d.haven(line, terminal); code != cli.ExitOK {
			d.Broken("%s exits with %d: %s", line, code, out)
		}
	}
}

func (d *desk) virsh(verb, name string) {
	id, m := haven.VMID(name), d.h.Machine
	if name == d.fill("{vm}") {
		id = d.vm()
	}
	var err error
	switch verb {
	case "destroy":
		m.UserStop(id, false)
	case "autostart":
		m.Autostart(id, true)
	case "reset":
		err = m.Hypervisor().Reset(context.Background(), id)
	case "resume":
		err = m.Hypervisor().Resume(context.Background(), id)
	}
	if err != nil {
		d.Broken("virsh %s %s: %v", verb, name, err)
	}
}

// problems returns the holds and readiness causes that show, each with its advice.
func (d *desk) problems() (map[any]string, client.Status) {
	st, err := d.Status(d.at)
	if err != nil {
		return nil, st
	}
	all := map[any]string{}
	for _, h := range st.Held {
		all[h.Hold.Reason] = ""
	}
	for _, h := range st.Holds {
		all[h.Reason] = ""
	}
	var h client.Host
	if d.Ask(d.at, "/v1/hosts/"+string(d.h.ID), &h) == nil {
		all[h.Hold.Reason] = ""
	}
	for _, a := range st.ActionRequired {
		all[a.Reason] += a.Command + "\n"
	}
	if st.Readiness != nil {
		for _, p := range st.Readiness.Problems {
			all[p.Cause] += p.Fix + "\n"
		}
	}
	return all, st
}

// await waits until all the problems show or, if not wanted, until none does and all VMs run.
func (d *desk) await(problems []any, wanted bool) (shown map[any]string) {
	for range 180 {
		var st client.Status
		shown, st = d.problems()
		if shown != nil && (wanted || st.VMsUp == st.VMs) && !slices.ContainsFunc(problems, func(p any) bool { _, is := shown[p]; return is != wanted }) {
			return shown
		}
		d.Sleep(time.Second)
	}
	d.haven("haven status --verbose", false)
	d.Broken("%v are wanted: %t; the status has %q", problems, wanted, shown)
	return nil
}

// adviceCase is a problem, and one way out of it.
type adviceCase struct {
	name string
	// shows has hold reasons and readiness causes. All must appear after the fault, and end after the advice.
	shows []any
	setUp func(*sim.Scenario)
	fault func(*desk)
	// repair is what the advice asks for in words.
	repair func(*desk)
	// run has the commands to follow after that. Each must have been printed exactly so.
	run string
	// slow leaves it out of -short, which has one case for each haven command.
	slow bool
}

func (k adviceCase) commands() []string {
	return slices.DeleteFunc(strings.Split(k.run, "; "), func(s string) bool { return s == "" })
}

func (k adviceCase) play(d *desk, terminal bool) {
	k.fault(d)
	shown := d.await(k.shows, true)
	if shown == nil {
		return
	}
	if k.run != "" {
		d.Sleep(12 * time.Second) // An operator is called only for a hold that lasts.
		shown, _ = d.problems()
	}
	printed := d.read()
	for _, problem := range k.shows {
		for _, line := range unfollowed(problem, shown[problem], d.fill) {
			d.Broken("no case follows %q for %s", line, problem)
		}
	}
	if k.repair != nil {
		k.repair(d)
	}
	for _, line := range k.commands() {
		if line = d.fill(line); !slices.Contains(printed, line) {
			d.Broken("%q is not among %q", line, printed)
		}
		d.follow(line, terminal)
		d.Sleep(2 * time.Second)
	}
	d.await(k.shows, false)
}

// unfollowed returns the commands in a problem's advice that no case runs.
func unfollowed(problem any, advice string, fill func(string) string) (lines []string) {
	for _, c := range wording.Commands(advice) {
		if !slices.ContainsFunc(adviceCases(), func(k adviceCase) bool {
			return slices.Contains(k.shows, problem) && (onlyShows.MatchString(c.Line) || strings.Contains(fill(k.run)+";", c.Line+";"))
		}) && !notSimulated.MatchString(c.Line) {
			lines = append(lines, c.Line)
		}
	}
	return lines
}

// TestAdviceWorks runs the commands that Haven prints, as printed, in the state in which it prints them.
func TestAdviceWorks(t *testing.T) {
	seen := map[string]bool{}
	for _, k := range adviceCases() {
		if testing.Short() && (k.slow || seen[k.run] || !strings.HasPrefix(k.run, "haven")) {
			continue
		}
		seen[k.run] = true
		t.Run(k.name, func(t *testing.T) { atDesk(t, k.setUp, func(d *desk) { k.play(d, false) }) })
		if !testing.Short() && !k.slow && strings.HasPrefix(k.run, "haven") && !needsPerson.MatchString(k.run) {
			t.Run(k.name+" on a terminal", func(t *testing.T) { atDesk(t, k.setUp, func(d *desk) { k.play(d, true) }) })
		}
	}
}

// TestAllAdviceHasACase fails for a hold or a readiness cause whose command TestAdviceWorks does not run.
func TestAllAdviceHasACase(t *testing.T) {
	check := func(problem any, advice string) {
		for _, line := range unfollowed(problem, advice, strings.Clone) {
			t.Errorf("%s advises %q; add a case to adviceCases", problem, line)
		}
	}
	for _, reason := range holds.Reasons() {
		row := holds.Of(reason)
		check(reason, row.Advice.String()+"\n"+row.ForVM.String())
		check(client.Cause(row.Predicted.Cause), row.Predicted.Fix)
	}
	causes := regexp.MustCompile(`(\w+) +Cause = "(.*)"`).FindAllStringSubmatch(sourceOf(t, "client"), -1)
	source := sourceOf(t, "recovery/failover", "agent/master/platform", "agent/core/consensus/quorum")
	for _, cause := range causes {
		// A statement goes on while its lines end with a comma or a plus.
		advises := regexp.MustCompile(`client\.` + cause[1] + `\b(.*[,+]\n)*.*\bhaven [a-z]`).MatchString(source)
		if advises && !slices.ContainsFunc(adviceCases(), func(k adviceCase) bool { return slices.Contains(k.shows, any(client.Cause(cause[2]))) }) &&
			cause[2] != string(client.CauseCertificateExpired) { // A simulated host has no certificate file to renew.
			t.Errorf("%s advises a command; add a case to adviceCases", cause[2])
		}
	}
	if len(causes) < 40 {
		t.Errorf("only %d causes were found", len(causes))
	}
}

// sourceOf returns the source of packages below internal.
func sourceOf(t *testing.T, packages ...string) string {
	t.Helper()
	var all strings.Builder
	for _, dir := range packages {
		files, _ := filepath.Glob("../../" + dir + "/*.go") // The pattern is valid.
		if len(files) == 0 {
			t.Fatalf("%s has no source", dir)
		}
		for _, file := range files {
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(file, "_test.go") {
				all.Write(data)
			}
		}
	}
	return all.String()
}

// Package cli implements the haven command, with roughly one file per subcommand. It calls the agents' API and
// creates local files. It makes no decisions for the cluster, so its output reflects what the agents report.
package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// Exit codes. Scripts may rely on them; docs/reference/cli.md lists them.
const (
	ExitOK          = 0
	ExitFailed      = 1 // the command failed
	ExitUsage       = 2 // the command line is wrong
	ExitUnreachable = 3 // no agent answered, or the agent reached no master
	ExitRefused     = 4 // the cluster refused: not allowed, or not now
	ExitUnhealthy   = 5 // status --check, doctor: the cluster is not healthy
	ExitDiffers     = 6 // replay: the result differs from the recording
)

// Env is the process environment of a command. Tests supply their own.
type Env struct {
	Args           []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Getenv         func(string) string
	Hostname       func() (string, error)
	Now            func() time.Time
	Version        string
	// StoreChild starts a store's child process; see storagebeat.ChildMain.
	StoreChild []string
	// ConfigOptions are the options with which havend loads its configuration, so that both programs validate it
	// alike.
	ConfigOptions []config.Option
	// Agent is the path of havend, which is run to examine this host without a running agent.
	Agent string
	// Terminal is nil unless standard input is a terminal.
	Terminal Terminal
	// Width is the number of columns of the standard output, or 0 unless that is a terminal.
	Width int
	// Dial connects to the local agent's socket. It defaults to the real network.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// app holds the state of one invocation.
type app struct {
	Env
	output     string // table, json or yaml
	wide       bool
	configPath string
	ran        bool // the command has started, so errors no longer default to usage errors

	configReported bool // the errors of the configuration were printed

	plugin *pluginResult // set by "status --nagios", and printed by Run

	targets map[*cobra.Command]*target // of the commands that talk to an agent
}

// Run carries out one command line and returns its exit code.
func Run(ctx context.Context, env Env) int {
	if env.Dial == nil {
		env.Dial = netx.Real{}.DialContext
	}
	a := &app{Env: env}
	root := a.tree()
	root.SetArgs(env.Args)
	root.SetIn(env.Stdin)
	root.SetOut(env.Stdout)
	root.SetErr(env.Stderr)
	a.addUsageChecksToBuiltins(root)
	cmd, err := execute(ctx, root, env.Args)
	if hasNagiosFlag(env.Args) && (cmd.CommandPath() == "haven status" || cmd == root) {
		return finishAsPlugin(env.Stdout, a.plugin, err)
	}
	if err == nil {
		return ExitOK
	}
	if a.exitCode(err) == ExitUsage || errors.Is(err, haven.ErrNotFound) {
		err = cmp.Or(verbAfterList(cmd), err)
	}
	code := a.exitCode(err)
	if text := errorText(err); text != "" {
		fmt.Fprintf(env.Stderr, "haven: %s\n", sanitizeText(text))
	}
	if code == ExitUsage {
		fmt.Fprintf(env.Stderr, "See '%s --help'.\n", cmd.CommandPath())
	}
	return code
}

// execute reports an unknown command even if flags such as --help follow it.
func execute(ctx context.Context, root *cobra.Command, args []string) (*cobra.Command, error) {
	if len(args) > 1 && !strings.HasPrefix(args[0], "-") && !strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		if found, _, _ := root.Find(args); found == root {
			return root, unknownCommand(root, args[0])
		}
	}
	return root.ExecuteContextC(ctx)
}

func (a *app) exitCode(err error) int {
	var exit exitError
	var usage usageError
	switch {
	case errors.As(err, &exit):
		return exit.code
	case errors.As(err, &usage), !a.ran:
		return ExitUsage
	}
	return ExitFailed
}

const about = `haven inspects and controls a Haven cluster. These commands are for daily use:

  haven status                         Show health, and what to do next
  haven hosts                          List the hosts
  haven vms                            List the VMs and where they run
  haven vm start VM                    Start a VM
  haven vm shutdown VM                 Shut a VM down
  haven vm migrate VM                  Move a VM to another host
  haven maintenance on HOST --migrate  Empty a host before you work on it
  haven maintenance off HOST           Put it back into service
  haven explain HOST                   Show what happened to a host or a VM
  haven doctor                         Check the setup of every host

It talks to the local agent over a socket that only root can use, or with
--server to any host's agent over TLS. Every agent answers for the whole
cluster.

Exit codes: 0 success; 1 failure; 2 wrong usage; 3 no agent or master reachable;
4 refused by the cluster; 5 not healthy (status --check, doctor); 6 result
differs from the recording (replay).`

// tree builds the command tree.
func (a *app) tree() *cobra.Command {
	root := &cobra.Command{
		Use: "haven", Short: "Operate a Haven cluster", Long: about, SilenceErrors: true, SilenceUsage: true,
		Example: "  haven status\n  haven explain 1122-045449-kvm-03\n  haven hosts --server kvm-01 --ca ca.pem --cert me.pem --key me.key",
	}
	root.PersistentFlags().StringVarP(&a.output, "output", "o", "table", "output `format`: table, json or yaml")
	root.PersistentFlags().StringVar(&a.configPath, "config", a.env("HAVEN_CONFIG", "/etc/haven/haven.yaml"), "configuration `file` of the cluster")
	root.PersistentFlags().BoolVar(&a.wide, "wide", false, "show more columns, and do not fit lines to the terminal")
	oneOf(root, "output", outputFormats()...)
	a.versionFlag(root)
	root.SetFlagErrorFunc(explainFlag)
	addGroup(root, "Daily use:", a.status(), a.dashboard(), a.hosts(), a.vms(), a.vm(), a.rules(), a.maintenance(), a.incidents(), a.downtime(), a.explain(), a.doctor())
	addGroup(root, "Operate the cluster:", a.fence(), a.arm(), a.disarm(), a.roll(), a.cluster(), a.host(), a.rebalance(), a.capacity(), a.plan(), a.drill(), a.events(), a.audit())
	addGroup(root, "Set up and configure:", a.initCluster(), a.join(), a.reset(), a.config(), a.notify(), a.token(), a.nfs(), a.store(), a.backup(), a.restore())
	addGroup(root, "Keys and internals:", a.pki(), a.keys(), a.members(), a.raft(), a.replay(), a.report())
	root.AddCommand(a.version())
	a.addUsageChecks(root)
	return root
}

// addGroup adds commands, which the help lists under a title.
func addGroup(root *cobra.Command, title string, cmds ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, c := range cmds {
		c.GroupID = title
		root.AddCommand(c)
	}
}

// must panics on an error that only a bug in this package can cause.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// group returns a command that only has subcommands.
func group(use, short, example string, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Example: example}
	c.AddCommand(verbs...)
	return c
}

func (a *app) env(name, otherwise string) string {
	if v := a.Getenv(name); v != "" {
		return v
	}
	return otherwise
}

func outputFormats() []string { return []string{"table", "json", "yaml"} }

// json reports whether the command should write JSON. With -o yaml, a.Stdout converts it.
func (a *app) json() bool { return a.output != "table" }

// printf writes to standard output, ignoring errors.
func (a *app) printf(format string, args ...any) { fmt.Fprintf(a.Stdout, format, args...) }

// warnf writes a message to standard error.
func (a *app) warnf(format string, args ...any) {
	fmt.Fprintf(a.Stderr, "haven: %s\n", sanitizeText(fmt.Sprintf(format, args...)))
}

// printJSON prints v as indented JSON.
func (a *app) printJSON(v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("cannot format the output: %w", err)
	}
	a.printf("%s\n", data)
	return nil
}

// printRaw prints an API response unchanged.
func (a *app) printRaw(doc json.RawMessage) { a.printf("%s\n", bytes.TrimSpace(doc)) }

// readConfig loads the configuration, or prints why it cannot and returns nil. Commands must work without it: an
// operator's workstation has none, and the file may be invalid while it is being edited. A file that is missing or
// readable only by root is not reported.
func (a *app) readConfig() *config.Config {
	c, err := config.Load(a.configPath)
	if err != nil {
		a.reportConfig(err)
	}
	return c
}

// reportConfig prints the errors of the configuration, once in a run.
func (a *app) reportConfig(err error) {
	if a.configReported || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return
	}
	a.configReported = true
	a.warnf("cannot use the configuration %s:", a.configPath)
	for line := range strings.SplitSeq(err.Error(), "\n") {
		fmt.Fprintln(a.Stderr, sanitizeText(line))
	}
}

// decode unmarshals an API response.
func decode[T any](doc json.RawMessage) (T, error) {
	var v T
	if err := json.Unmarshal(doc, &v); err != nil {
		return v, rewordedError{"cannot understand the agent's answer; check that 'haven --version' and 'havend --version' match", err}
	}
	return v, nil
}

// printDocument fetches an API document, and prints it as JSON or with render.
func printDocument[T any](a *app, cmd *cobra.Command, to *target, path string, render func(T)) error {
	s, err := to.dial(cmd.Context())
	if err != nil {
		return err
	}
	defer s.close()
	doc, err := s.get(path)
	if err != nil {
		return err
	}
	if a.json() {
		a.printRaw(doc)
		return nil
	}
	v, err := decode[T](doc)
	if err != nil {
		return err
	}
	render(v)
	return nil
}

const staleWarning = "this agent cannot reach the master, so this information may be out of date"

// pathBriefStatus says only whether a master answers, and whether recovery is armed.
const pathBriefStatus = "/v1/status?brief=true"

// warnStale warns if the agent has no master, so that the output may be outdated, or if recovery is disarmed.
func (a *app) warnStale(s *session) {
	if a.json() {
		return
	}
	doc, err := s.get(pathBriefStatus)
	if err != nil {
		return // The command has succeeded; the warning is optional.
	}
	st, err := decode[client.Status](doc)
	switch {
	case err != nil:
	case st.Stale:
		a.warnf(staleWarning)
	case !st.Armed:
		a.warnf("recovery is %s", disarmedText(st))
	}
}

// nameOf returns the name of a host or VM. Other entries have none, and keep their order.
func nameOf(entry any) string {
	switch e := entry.(type) {
	case client.Host:
		return string(e.Host)
	case client.VM:
		return e.Name
	}
	return ""
}

// printList fetches an API list and prints it. If the filter is not nil, it prints only the matching entry.
func printList[T any](a *app, cmd *cobra.Command, to *target, path, noun string, is func(T) bool, table func([]T), one func(T)) error {
	s, err := to.dial(cmd.Context())
	if err != nil {
		return err
	}
	defer s.close()
	doc, err := s.get(path)
	if err != nil {
		return err
	}
	if is == nil && a.json() {
		a.printRaw(doc)
		return nil
	}
	all, err := decode[[]T](doc)
	if err != nil {
		return err
	}
	if is == nil {
		slices.SortStableFunc(all, func(x, y T) int { return natural.Compare(nameOf(x), nameOf(y)) })
		table(all)
		a.warnStale(s)
		return nil
	}
	i := slices.IndexFunc(all, is)
	switch {
	case i < 0:
		a.warnStale(s)
		return notFound(noun, strings.Join(cmd.Flags().Args(), " "), to.names(cmd.Context(), noun))
	case a.json():
		raws, _ := decode[[]json.RawMessage](doc) // It has just been decoded as a list.
		a.printRaw(raws[i])
	default:
		one(all[i])
		a.warnStale(s)
	}
	return nil
}

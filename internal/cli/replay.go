package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/plain"
)

// replayFlags holds the flags of 'haven replay'.
type replayFlags struct {
	host    string
	all     bool
	profile string
	sets    []string
}

func (a *app) replay() *cobra.Command {
	cmd := &cobra.Command{
		Use: "replay FILE|INCIDENT", Short: "Replay a recorded incident, optionally with other settings", Args: cobra.ExactArgs(1),
		Long: `Run the evidence that the master recorded through the detector again, and show
each change. Give a file, which needs no cluster, or an incident, whose
recording is fetched from the master or else from the answering agent. Other
masters of that time may have a recording too.

Without --set and --profile, the result is compared with the recording. Exit
code 6 means that it differs, as it may if this program and the agent have
different versions. With them, a table shows when each verdict would have come.
These times are estimates, because only the probes and readings that really
happened are available.

With --output json, each step is one line, followed by a summary.`,
		Example: "  haven replay 1122-045449-kvm-03\n  haven replay /var/lib/haven/flight/1122-045449-kvm-03.1.7.jsonl.gz\n" +
			"  haven replay FILE --set detection.suspect_after=2s --set detection.rounds=5\n  haven replay FILE --profile fast --host kvm-03",
	}
	f := &replayFlags{}
	to := a.addTargetFlags(cmd)
	cmd.Flags().StringVar(&f.host, "host", "", "show only this `host`")
	cmd.Flags().BoolVar(&f.all, "all", false, "show every step, not only changes; with --output json, include the evidence")
	cmd.Flags().StringVar(&f.profile, "profile", "", "replay with this `profile`: fast, normal or calm")
	cmd.Flags().StringArrayVar(&f.sets, "set", nil, "replay with this configuration `key=value`; can be repeated")
	oneOf(cmd, "profile", "fast", "normal", "calm")
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return a.runReplay(cmd.Context(), to, args[0], f) }
	return cmd
}

func (a *app) runReplay(ctx context.Context, to *target, path string, f *replayFlags) (err error) {
	file, err := findRecording(ctx, to, path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	r, err := flight.NewReader(file)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	other, err := f.alternativeConfig(r.Header.Judge)
	if err != nil {
		return err
	}
	v := &replayView{a: a, f: f, head: r.Header, alternative: other, diff: newDifference()}
	v.printHeader(r)
	sum, err := flight.Replay(r, other, v.step)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if _, found := v.last[haven.HostID(f.host)]; f.host != "" && !found && len(v.last) > 0 {
		return fmt.Errorf("%s has no host %q; leave out --host to see all hosts", path, f.host)
	}
	return v.end(path, sum)
}

// findRecording opens arg as a file. If there is no such file and arg does not look like a path, it fetches the
// recording of the incident with that ID.
func findRecording(ctx context.Context, to *target, arg string) (io.ReadCloser, error) {
	f, err := openRecording(arg)
	if err == nil {
		return f, nil
	}
	if !errors.Is(err, fs.ErrNotExist) || strings.Contains(arg, "/") || strings.HasSuffix(arg, ".gz") || strings.HasSuffix(arg, ".part") {
		return nil, err
	}
	got := &remoteRecording{ctx: ctx, to: to, id: haven.IncidentID(arg)}
	return got, got.fetchPiece()
}

// remoteRecording downloads a recording from an agent in pieces, as it is read. The timeout applies to each piece.
type remoteRecording struct {
	ctx    context.Context //nolint:containedctx // a Reader is given none
	to     *target
	id     haven.IncidentID
	offset int64
	unread []byte
	from   haven.HostID
}

// Read implements io.Reader.
func (f *remoteRecording) Read(p []byte) (int, error) {
	if len(f.unread) == 0 {
		if err := f.fetchPiece(); err != nil {
			return 0, err
		}
		if len(f.unread) == 0 {
			return 0, io.EOF
		}
	}
	n := copy(p, f.unread)
	f.unread = f.unread[n:]
	return n, nil
}

// fetchPiece downloads the next piece into f.rest, which is empty at the end of the recording.
func (f *remoteRecording) fetchPiece() error {
	s, err := f.to.dial(f.ctx)
	if err != nil {
		return err
	}
	defer s.close()
	doc, err := s.get(client.PathRecording(f.id, f.offset))
	if errors.Is(err, haven.ErrNotFound) {
		return fmt.Errorf("no file or recorded incident is named %s: %w; 'haven explain INCIDENT --verbose' shows which host has the recording", f.id, err)
	}
	if err != nil {
		return err
	}
	piece, err := decode[client.RecordingPiece](doc)
	switch {
	case err != nil:
		return err
	case f.from != "" && f.from != piece.Host:
		return fmt.Errorf("the recording of %s was being read, and now %s answers: try again", f.from, piece.Host)
	}
	f.from, f.unread, f.offset = piece.Host, piece.Data, f.offset+int64(len(piece.Data))
	return nil
}

// Close implements io.Closer.
func (f *remoteRecording) Close() error { return nil }

// openRecording opens a recording, or its ".part" file if it is still being written.
func openRecording(path string) (*os.File, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		if part, partErr := os.Open(path + ".part"); partErr == nil {
			return part, nil
		}
	}
	return f, err
}

// alternativeConfig returns the recorded detector settings with --profile and --set applied, or nil if neither
// flag was given.
func (f *replayFlags) alternativeConfig(was detector.Config) (*detector.Config, error) {
	if f.profile == "" && len(f.sets) == 0 {
		return nil, nil //nolint:nilnil // no other settings is what nil says
	}
	c := was
	if f.profile != "" {
		var err error
		if c, err = withProfile(was, f.profile); err != nil {
			return nil, err
		}
	}
	for _, s := range f.sets {
		if err := applySetting(&c, s); err != nil {
			return nil, err
		}
	}
	detectorcfg.AdjustDerived(&c)
	if err := c.Validate(); err != nil {
		return nil, usagef("these settings do not fit together: %s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return &c, nil
}

// replayView prints a replay step by step.
type replayView struct {
	a           *app
	f           *replayFlags
	head        flight.Header
	alternative *detector.Config
	diff        *verdictComparison

	begun      bool
	timeOrigin time.Duration // time of the first printed change; offsets count from it
	last       map[haven.HostID]replayHostState
}

// replayHostState holds the parts of a host's result whose changes are printed.
type replayHostState struct {
	verdict   haven.Verdict
	hold      string
	suspected bool
	rounds    int
}

func (v *replayView) printHeader(r *flight.Reader) {
	v.last = map[haven.HostID]replayHostState{}
	if v.a.json() {
		return
	}
	h := r.Header
	v.a.printWrapped("", fmt.Sprintf("Incident %s: %s, recorded by %s as master of term %s (%s)", h.Subject.Incident, h.Subject.Host, h.Host, h.Subject.Term, orDash(h.Version)))
	for _, what := range r.Unknown {
		v.a.warnf("this version does not know %s and ignores it", what)
	}
	if v.alternative != nil {
		v.a.printWrapped("", "What if: "+orDash(strings.Join(changedSettings(h.Judge, *v.alternative), ", ")))
	}
	v.a.printf("\n")
}

func (v *replayView) wanted(id haven.HostID) bool { return v.f.host == "" || v.f.host == string(id) }

// step prints one step of the detector.
func (v *replayView) step(r flight.Round) error {
	if v.alternative != nil {
		v.diff.addStep(r, v.wanted)
	}
	var news []*detector.HostResult
	for i := range r.Output.Hosts {
		j := &r.Output.Hosts[i]
		is := replayHostState{j.Verdict, j.Hold.Reason, j.Suspected, j.Rounds}
		was, known := v.last[j.Host]
		v.last[j.Host] = is
		changed := known && is != was
		// Even with --all, a healthy host that has not changed is shown only if it was asked for by name.
		showUnchanged := v.f.all && (v.f.host != "" || j.Verdict != haven.VerdictHealthy)
		if v.wanted(j.Host) && (changed || showUnchanged) {
			news = append(news, j)
		}
	}
	if !v.begun && len(news) > 0 {
		v.begun, v.timeOrigin = true, r.At
		if !v.a.json() && v.alternative == nil {
			v.a.printWrapped("", fmt.Sprintf("Times count from %s, by the clock of %s.", r.Wall.UTC().Format(timestampLayout), v.head.Host))
		}
	}
	switch {
	case v.a.json():
		return v.stepJSON(r, news)
	case v.alternative == nil:
		for _, j := range news {
			v.show(r, j)
		}
	}
	return nil
}

// show prints the detector's result for one host as text.
func (v *replayView) show(r flight.Round, j *detector.HostResult) {
	a, at := v.a, r.At
	what := string(j.Verdict)
	if j.Changed && j.Was != "" {
		what = fmt.Sprintf("%s → %s", j.Was, j.Verdict)
	}
	if j.Suspected {
		what += fmt.Sprintf(", suspected, round %d of %d", j.Rounds, j.RoundsNeeded)
	}
	if j.MayFence() {
		what += ", " + fencePermit
	}
	a.printHanging(fmt.Sprintf("%10s  ", offset(v.timeOrigin, &at)), fmt.Sprintf("%s: %s", j.Host, what))
	const indent = "            "
	a.printWrapped(indent, plain.Capital(j.Why))
	if len(j.Missing) > 0 {
		a.printWrapped(indent, "Waiting for: "+strings.Join(j.Missing, "; "))
	}
	if j.Hold.Held() {
		a.printWrapped(indent, "On hold: "+plain.Hold(haven.Hold{Reason: j.Hold.Reason, Detail: j.Hold.Detail}, nil))
	}
	if j.Changed || v.f.all {
		for _, e := range j.Evidence {
			a.printWrapped(indent+"  ", plain.Evidence(e))
		}
	}
	if r.Differs != "" {
		a.printWrapped(indent, "Differs from the recording: "+r.Differs)
	}
}

// stepDoc is the JSON output for one step.
type stepDoc struct {
	Step    uint64                 `json:"step"`
	Time    time.Time              `json:"time"`
	At      time.Duration          `json:"at"` // on the agent's own clock, in ns
	Hosts   []*detector.HostResult `json:"hosts,omitempty"`
	Differs string                 `json:"differs,omitempty"`
	Input   *detector.Input        `json:"input,omitempty"`
	Output  *detector.Output       `json:"output,omitempty"`
	Other   *detector.Output       `json:"other,omitempty"`
}

func (v *replayView) stepJSON(r flight.Round, news []*detector.HostResult) error {
	if !v.f.all && len(news) == 0 && r.Differs == "" {
		return nil
	}
	d := stepDoc{Step: r.N, Time: r.Wall, At: r.At, Hosts: news, Differs: r.Differs}
	if v.f.all {
		d.Input, d.Output, d.Other, d.Hosts = &r.Input, r.Output, r.Other, nil
	}
	return v.printJSONLine(d)
}

func (v *replayView) printJSONLine(doc any) error {
	data, err := json.Marshal(doc)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	v.a.printf("%s\n", data)
	return nil
}

// summaryDoc is the last line of the JSON output.
type summaryDoc struct {
	Incident haven.IncidentID `json:"incident"`
	Steps    uint64           `json:"steps"`
	Differ   uint64           `json:"differ"`
	First    string           `json:"first_difference,omitempty"`
	Whole    bool             `json:"whole_outputs_compared"`
	Missing  uint64           `json:"missing_steps,omitempty"`
	Ended    string           `json:"ended,omitempty"`
	Stopped  string           `json:"stopped,omitempty"`
	Settings []string         `json:"other_settings,omitempty"`
	Changes  []changeDoc      `json:"changes,omitempty"`
}

type changeDoc struct {
	Host     haven.HostID   `json:"host"`
	Becomes  string         `json:"becomes"`
	Recorded *time.Duration `json:"recorded_at,omitempty"`
	Other    *time.Duration `json:"other_at,omitempty"`
}

// end prints the summary. It returns an error if the recording is damaged or the replay differs from it. A
// truncated recording is not an error.
func (v *replayView) end(path string, sum flight.Summary) error {
	if v.a.json() {
		if err := v.printJSONLine(v.summary(sum)); err != nil {
			return err
		}
	} else {
		v.printSummary(sum)
	}
	if sum.Stopped != nil && !errors.Is(sum.Stopped, flight.ErrTruncated) {
		return fmt.Errorf("%s: %w; what came before it was replayed", path, sum.Stopped)
	}
	if sum.Differ > 0 {
		return exitError{ExitDiffers, fmt.Errorf("%d of %d steps differ from the recording, first at %s", sum.Differ, sum.Steps, sum.Where)}
	}
	return nil
}

func (v *replayView) summary(sum flight.Summary) summaryDoc {
	d := summaryDoc{
		Incident: v.head.Subject.Incident, Steps: sum.Steps, Differ: sum.Differ, First: sum.Where, Whole: sum.Checked, Ended: sum.End,
	}
	for _, g := range sum.Gaps {
		d.Missing += g.Steps
	}
	if sum.Stopped != nil {
		d.Stopped = sum.Stopped.Error()
	}
	if v.alternative != nil {
		d.Settings = changedSettings(v.head.Judge, *v.alternative)
		slices.SortStableFunc(v.diff.rows, func(a, b *differenceRow) int { return int(a.first() - b.first()) })
		for _, r := range v.diff.rows {
			d.Changes = append(d.Changes, changeDoc{r.host, r.what, r.times[0], r.times[1]})
		}
	}
	return d
}

func (v *replayView) printSummary(sum flight.Summary) {
	a := v.a
	switch {
	case v.alternative != nil && len(v.diff.rows) > 0:
		a.printTable(v.diff.table(v.timeOrigin))
		if v.diff.truncated {
			a.warnf("there are more changes than are shown")
		}
	case !v.begun:
		a.printf("No verdict changed.\n")
	}
	a.printf("\n")
	if sum.Differ == 0 && sum.Steps > 0 {
		same := "verdict and hold"
		if sum.Checked {
			same = "detail"
		}
		a.printWrapped("", fmt.Sprintf("%s in %s, the same as recorded in every %s.", plain.Count(int(sum.Steps), "step"), plain.Count(sum.Blocks, "block"), same))
	}
	for _, g := range sum.Gaps {
		a.printWrapped("", fmt.Sprintf("Missing before line %d: %s (%s).", g.Line, plain.Count(int(g.Steps), "step"), g.Why))
	}
	if sum.End != "" {
		a.printWrapped("", "The recording ended: "+sum.End+".")
	}
	if errors.Is(sum.Stopped, flight.ErrTruncated) {
		a.warnf("%v; what is there was replayed", sum.Stopped)
	}
}

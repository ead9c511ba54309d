package doctor

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
)

// Weight is the severity of a finding.
type Weight string

// The weights of findings.
const (
	Fail Weight = "fail" // recovery does not work, or not as it should
	Warn Weight = "warn" // recovery works, but a further fault may break it
	OK   Weight = "ok"
)

func (w Weight) rank() int { return slices.Index([]Weight{Fail, Warn, OK}, w) }

// Finding is a result of one check, for one or more hosts or for the whole cluster.
type Finding struct {
	Weight Weight `json:"weight"`
	// Check is the name of the check; see [Checks].
	Check string         `json:"check"`
	Hosts []haven.HostID `json:"hosts,omitempty"` // empty: the cluster as a whole
	Found string         `json:"found"`
	// Why explains the consequence, and Advice the fix. Both are empty if Weight is OK.
	Why    string `json:"why,omitempty"`
	Advice string `json:"do,omitempty"`
}

// Report is the result of [Examine].
type Report struct {
	// By is the host that asked the others.
	By haven.HostID `json:"by"`
	// LocalOnly is set if no agent runs on that host, so that no other host was queried.
	LocalOnly bool `json:"alone,omitempty"`
	// Hosts lists the hosts that reported their facts.
	Hosts []haven.HostID `json:"hosts"`
	// Findings are in the order of their weight: fail, warn, ok.
	Findings []Finding `json:"findings"`
}

// Worst returns the highest severity among the findings.
func (r Report) Worst() Weight {
	worst := OK
	for _, f := range r.Findings {
		if f.Weight.rank() < worst.rank() {
			worst = f.Weight
		}
	}
	return worst
}

// ForHosts returns the report with only the findings about the given hosts and about the whole cluster.
// Without hosts, it keeps all findings.
func (r Report) ForHosts(hosts []haven.HostID) Report {
	if len(hosts) == 0 {
		return r
	}
	var kept []Finding
	for _, f := range r.Findings {
		if len(f.Hosts) == 0 || slices.ContainsFunc(f.Hosts, func(h haven.HostID) bool { return slices.Contains(hosts, h) }) {
			kept = append(kept, f)
		}
	}
	r.Findings = kept
	return r
}

// reportBuilder collects the findings of one check.
type reportBuilder struct {
	check string
	all   []Finding
}

func (b *reportBuilder) note(w Weight, hosts []haven.HostID, found, why, do string) {
	b.all = append(b.all, Finding{Weight: w, Check: b.check, Hosts: hosts, Found: found, Why: why, Advice: do})
}

// ok records a check that passed.
func (b *reportBuilder) ok(host haven.HostID, found string) {
	b.note(OK, hostList(host), found, "", "")
}

func (b *reportBuilder) fail(host haven.HostID, found, why, do string) {
	b.note(Fail, hostList(host), found, why, do)
}

func (b *reportBuilder) warn(host haven.HostID, found, why, do string) {
	b.note(Warn, hostList(host), found, why, do)
}

func hostList(host haven.HostID) []haven.HostID {
	if host == "" {
		return nil
	}
	return []haven.HostID{host}
}

// merge combines identical findings on several hosts into one, and sorts the result.
func merge(all []Finding) []Finding {
	type key struct {
		weight           Weight
		check, found, do string
		cluster          bool
	}
	at := map[key]int{}
	out := []Finding{}
	for _, f := range all {
		k := key{f.Weight, f.Check, f.Found, f.Advice, len(f.Hosts) == 0}
		i, known := at[k]
		if !known {
			at[k] = len(out)
			f.Hosts = slices.Clone(f.Hosts)
			out = append(out, f)
			continue
		}
		out[i].Hosts = append(out[i].Hosts, f.Hosts...)
	}
	for i := range out {
		slices.Sort(out[i].Hosts)
		out[i].Hosts = slices.Compact(out[i].Hosts)
	}
	order := map[string]int{}
	for i, c := range Checks() {
		order[c] = i
	}
	slices.SortStableFunc(out, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Weight.rank(), b.Weight.rank()), cmp.Compare(order[a.Check], order[b.Check]),
			slices.Compare(a.Hosts, b.Hosts), cmp.Compare(a.Found, b.Found))
	})
	return out
}

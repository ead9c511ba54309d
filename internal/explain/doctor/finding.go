package doctor

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
)

// Weight is how bad a finding is.
type Weight string

// The weights of findings.
const (
	Fail Weight = "fail" // recovery does not work, or not as it should
	Warn Weight = "warn" // it works, until something else goes wrong
	OK   Weight = "ok"
)

func (w Weight) rank() int { return slices.Index([]Weight{Fail, Warn, OK}, w) }

// Finding is what one check found on one host or more, or about the cluster.
type Finding struct {
	Weight Weight `json:"weight"`
	// Check names what was looked at; see Checks.
	Check string         `json:"check"`
	Hosts []haven.HostID `json:"hosts,omitempty"` // empty: the cluster as a whole
	Found string         `json:"found"`
	// Why says why that matters, Do what to do about it. Both are empty with OK.
	Why string `json:"why,omitempty"`
	Do  string `json:"do,omitempty"`
}

// Report is what an examination came to.
type Report struct {
	// By is the host that asked the others.
	By haven.HostID `json:"by"`
	// Alone says that no agent runs there, and no other host was asked.
	Alone bool `json:"alone,omitempty"`
	// Hosts are those that told of themselves.
	Hosts []haven.HostID `json:"hosts"`
	// Findings are in the order of their weight: fail, warn, ok.
	Findings []Finding `json:"findings"`
}

// Worst is the worst weight of all findings.
func (r Report) Worst() Weight {
	worst := OK
	for _, f := range r.Findings {
		if f.Weight.rank() < worst.rank() {
			worst = f.Weight
		}
	}
	return worst
}

// Of keeps the findings that are about the given hosts, or about all.
func (r Report) Of(hosts []haven.HostID) Report {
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

// book collects the findings of one check.
type book struct {
	check string
	all   []Finding
}

func (b *book) note(w Weight, hosts []haven.HostID, found, why, do string) {
	b.all = append(b.all, Finding{Weight: w, Check: b.check, Hosts: hosts, Found: found, Why: why, Do: do})
}

// ok notes that something is as it should be.
func (b *book) ok(host haven.HostID, found string) {
	b.note(OK, only(host), found, "", "")
}

func (b *book) fail(host haven.HostID, found, why, do string) {
	b.note(Fail, only(host), found, why, do)
}

func (b *book) warn(host haven.HostID, found, why, do string) {
	b.note(Warn, only(host), found, why, do)
}

func only(host haven.HostID) []haven.HostID {
	if host == "" {
		return nil
	}
	return []haven.HostID{host}
}

// merge makes one of what was found alike on several hosts, and sorts.
func merge(all []Finding) []Finding {
	type key struct {
		weight           Weight
		check, found, do string
		cluster          bool
	}
	at := map[key]int{}
	out := []Finding{}
	for _, f := range all {
		k := key{f.Weight, f.Check, f.Found, f.Do, len(f.Hosts) == 0}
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

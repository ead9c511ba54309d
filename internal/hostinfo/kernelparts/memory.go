package kernelparts

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// errorWindow is how long a memory error counts.
	errorWindow = 24 * time.Hour
	// Within errorWindow, so many corrected errors make a controller's memory a warning, or critical.
	correctedWarning, correctedCritical = 100, 1000
)

// errorCounts are numbers of memory errors.
type errorCounts struct{ corrected, uncorrected int }

// memoryErrors is the recent history of one of EDAC's memory controllers. Errors from before the first reading do
// not count, because their age is unknown.
type memoryErrors struct {
	totals  errorCounts            // at the last reading
	modules map[string]errorCounts // likewise, by directory
	hours   []errorHour
	// module is the label of the last module with a new error. An uncorrected one keeps it for errorWindow.
	module string
	// unknownUntil is set if the errors from before the first reading may be recent enough to be a fault. The memory
	// does not read good before then, so a restart of the agent ends no fault, and an old one is not taken for new.
	unknownUntil time.Time
}

// errorHour holds the errors of one hour.
type errorHour struct {
	errorCounts
	begun time.Time
}

// memory returns one part for each memory controller. Not every driver can attribute an error to a module.
func (r *Reader) memory(now time.Time) (parts []haven.Part) {
	if r.controllers == nil {
		r.controllers = map[string]*memoryErrors{}
	}
	for _, dir := range children(r.path("sys/devices/system/edac/mc"), "mc[0-9]*") {
		part := haven.Part{Kind: haven.PartMemory, Name: filepath.Base(dir), State: haven.PartUnknown}
		if totals, ok := readCounts(dir, ""); ok {
			m := r.controllers[part.Name]
			if m == nil {
				m = &memoryErrors{totals: totals, modules: readModules(dir)}
				if totals.uncorrected > 0 || totals.corrected >= correctedWarning {
					m.unknownUntil = now.Add(errorWindow)
				}
				r.controllers[part.Name] = m
			}
			m.update(now, dir, totals)
			part.State, part.Detail = m.state(now)
		}
		parts = append(parts, part)
	}
	return parts
}

func readCounts(dir, prefix string) (errorCounts, bool) {
	corrected, hasCorrected := count(dir, prefix+"ce_count")
	uncorrected, hasUncorrected := count(dir, prefix+"ue_count")
	return errorCounts{corrected, uncorrected}, hasCorrected && hasUncorrected
}

// readModules returns the counts of a controller's modules, which some drivers call ranks.
func readModules(dir string) map[string]errorCounts {
	modules := map[string]errorCounts{}
	for _, module := range slices.Concat(children(dir, "dimm[0-9]*"), children(dir, "rank[0-9]*")) {
		modules[module], _ = readCounts(module, "dimm_")
	}
	return modules
}

// since returns the new errors. A counter that was reset has none.
func (c errorCounts) since(earlier errorCounts) errorCounts {
	return errorCounts{max(0, c.corrected-earlier.corrected), max(0, c.uncorrected-earlier.uncorrected)}
}

func (c *errorCounts) add(more errorCounts) {
	c.corrected += more.corrected
	c.uncorrected += more.uncorrected
}

func (m *memoryErrors) update(now time.Time, dir string, totals errorCounts) {
	m.hours = slices.DeleteFunc(m.hours, func(h errorHour) bool { return now.Sub(h.begun) >= errorWindow })
	if totals == m.totals {
		return
	}
	added, modules := totals.since(m.totals), readModules(dir)
	if added.uncorrected > 0 || m.recent().uncorrected == 0 {
		m.module = worstModule(m.modules, modules)
	}
	m.totals, m.modules = totals, modules
	if len(m.hours) == 0 || now.Sub(m.hours[len(m.hours)-1].begun) >= time.Hour {
		m.hours = append(m.hours, errorHour{begun: now})
	}
	m.hours[len(m.hours)-1].add(added)
}

// worstModule returns the label of the module with the most new errors, or "" if none has any.
func worstModule(before, after map[string]errorCounts) (label string) {
	var most errorCounts
	for _, dir := range slices.Sorted(maps.Keys(after)) {
		added := after[dir].since(before[dir])
		if cmp.Or(added.uncorrected-most.uncorrected, added.corrected-most.corrected) > 0 {
			most, label = added, text(dir, "dimm_label")
		}
	}
	return label
}

func (m *memoryErrors) recent() (sum errorCounts) {
	for _, h := range m.hours {
		sum.add(h.errorCounts)
	}
	return sum
}

func (m *memoryErrors) state(now time.Time) (haven.PartState, string) {
	recent := m.recent()
	when := " within 24 h"
	if m.module != "" {
		when += ", the last in " + m.module
	}
	corrected := plain.Count(recent.corrected, "corrected error") + when
	switch {
	case recent.uncorrected > 0:
		return haven.PartCritical, plain.Count(recent.uncorrected, "uncorrected error") + when
	case recent.corrected >= correctedCritical:
		return haven.PartCritical, corrected
	case recent.corrected >= correctedWarning:
		return haven.PartWarning, corrected
	case now.Before(m.unknownUntil):
		return haven.PartUnknown, "it had errors before the agent started"
	case recent.corrected > 0:
		return haven.PartOK, corrected
	}
	return haven.PartOK, ""
}

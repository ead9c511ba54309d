package cli

import (
	"fmt"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
)

// showSummary prints a summary. If room is not 0, what happened and the VMs are shortened so that
// it takes at most so many lines. The advice is never shortened, and its command stays on one
// line, so that it can be pasted.
func (a *app) showSummary(s client.Summary, room int) {
	happened, affected, next := a.fieldLines(s.Happened), a.fieldLines(s.Affected), a.fieldLines(s.Next)
	fixed := 1 + len(next) + min(1, len(s.Command))
	for room > 0 && fixed+len(happened)+len(affected) > room && len(happened)+len(affected) > 2 {
		if len(affected) >= len(happened) {
			affected = dropLine(affected)
		} else {
			happened = dropLine(happened)
		}
	}
	a.printf("%s\n", oneLine(severityLabel(s)+s.Title))
	a.printField("Happened", strings.Join(happened, " "))
	a.printField("VMs", strings.Join(affected, " "))
	a.printField("Next step", s.Next)
	if s.Command != "" {
		a.printf("    %s\n", oneLine(s.Command))
	}
}

// fieldLines returns the lines that a text takes as a field.
func (a *app) fieldLines(text string) []string {
	return strings.Split(wrap(oneLine(text), a.lineLimit()-fieldIndent, a.lineLimit() > 0), "\n")
}

// dropLine removes the last line, and marks the end of the one before.
func dropLine(lines []string) []string {
	lines = lines[:len(lines)-1]
	last := []rune(lines[len(lines)-1])
	lines[len(lines)-1] = fmt.Sprintf("%s…", string(last[:max(0, len(last)-1)]))
	return lines
}

func severityLabel(s client.Summary) string {
	switch s.Severity {
	case client.SeverityCritical:
		return "ACTION REQUIRED: "
	case client.SeverityWorking:
		if s.Of == summary.OfPlanned {
			return "PLANNED: "
		}
		return "IN PROGRESS: "
	case client.SeverityWarning:
		return "WARNING: "
	case client.SeverityOK:
		if s.Of == "incident" {
			return "RESOLVED: "
		}
	}
	return ""
}

// showSummaries prints what is wrong in the cluster. Readiness has a section of its own.
func (a *app) showSummaries(st client.Status) {
	if len(st.Summaries) == 0 {
		a.showActionsRequired(st.ActionRequired)
	}
	for _, s := range st.Summaries {
		if s.Of != "readiness" && s.Severity != client.SeverityOK {
			a.showBlock(s)
			a.printf("\n")
		}
	}
	if n := st.SummariesOmitted; n > 0 {
		a.printWrapped("", fmt.Sprintf("%d more %s not shown: see 'haven incidents', 'haven hosts' and 'haven vms'.", n, map[bool]string{true: "is", false: "are"}[n == 1]))
		a.printf("\n")
	}
}

// showResolved prints what ended recently.
func (a *app) showResolved(st client.Status) {
	for _, s := range st.Summaries {
		if s.Severity == client.SeverityOK {
			a.printf("\n")
			a.showBlock(s)
		}
	}
}

func (a *app) showBlock(s client.Summary) {
	a.showSummary(s, 0)
	if s.Incident != "" {
		a.printField("Details", fmt.Sprintf("haven explain %s --verbose", s.Incident))
	}
}

package cli

import (
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/targz"
)

// reportTexts returns archive entries with the status and the doctor's findings as the commands print
// them. They are made from the report's own documents, from which the secrets are already removed.
func (a *app) reportTexts(r *bugReport) []byte {
	files, dir := r.Cluster.Files, "cluster"
	if r.WithoutAgent {
		files, dir = r.Hosts[0].Files, "hosts/"+string(r.Hosts[0].Host)
	}
	return slices.Concat(
		reportText(*a, files, dir, "status", func(a *app, st client.Status) { a.showStatus(st, true) }),
		reportText(*a, files, dir, "doctor", (*app).showReport),
	)
}

// reportText renders DIR/NAME.json as the entry NAME.txt. It returns nil if the report lacks that
// document, which the summary explains.
func reportText[T any](a app, files []byte, dir, name string, show func(*app, T)) []byte {
	var view T
	doc, err := targz.Read(files, path.Join(client.BugReportDir, dir, name+".json"), client.MaxAnswerBytes)
	if err != nil || json.Unmarshal(doc, &view) != nil {
		return nil
	}
	var out strings.Builder
	a.Stdout, a.Stderr, a.Width = &out, &out, 100
	show(&a, view)
	text := plain.Abbreviate(out.String(), client.BugReportSummaryBytes/4)
	entry, err := targz.Entry(path.Join(client.BugReportDir, name+".txt"), []byte(text), a.Now())
	if err != nil {
		return nil
	}
	return entry
}

// Package audit renders entries of the audit log as sentences. The ledger stores the method and
// path of each request, so this also covers entries that older versions wrote.
package audit

import (
	"cmp"
	"encoding/json"
	"net/url"
	"strings"
)

// AllowStart is the prefix of Entry.What for an override of the start guard. The VM's UUID follows.
const AllowStart = "havend --allow-start "

// Entry is what the ledger stores about one action.
type Entry struct {
	By string
	// What is the method and path, followed by details as JSON if there are any. The ledger's own
	// entries have only Action and Host.
	What         string
	Action, Host string
	Outcome      string
	Force        bool
	// Migration has a Policy if a policy migrated a VM.
	Migration Migration
	// VMName returns the name of a VM by its UUID, or an empty string. It may be nil.
	VMName func(uuid string) string
}

// details are the fields of a request that the audit log keeps.
type details struct {
	Name, Role, Protect, VMs, To, Change string
	KeyID                                string `json:"key_id"`
	Clear                                []string
	Set                                  map[string]any
	State                                int
	Cancel, Drain, Now, Tokens           bool
}

// action is a verb in its base and past forms, and the rest of the sentence.
type action struct{ base, past, rest string }

// Sentence says who did or tried what, as in `root created the API token "ci" (admin)`.
func Sentence(e Entry) string {
	by, a := cmp.Or(strings.TrimSuffix(e.By, " (local)"), "somebody"), actionOf(e)
	m := e.Migration
	if m.Policy == "" {
		m = migrationBelowLevel5(e)
	}
	if m.Policy != "" {
		by, a = "Haven", m.action()
	}
	verb := a.past
	switch e.Outcome {
	case "refused", "failed":
		verb = "tried to " + a.base
	case "begun":
		verb = "asked to " + a.base
	}
	text := by + " " + verb + " " + a.rest
	if e.Force {
		text += ", with --force"
	}
	return text
}

func actionOf(e Entry) action {
	request, body, _ := strings.Cut(e.What, " {") // An escaped path has no space or brace.
	var d details
	if json.Unmarshal([]byte("{"+body), &d) != nil {
		d = details{} // There are none, or they were cut short.
	}
	_, path, _ := strings.Cut(request, "/v1/")
	kind, name, route := splitPath(path)
	var a action
	switch {
	case e.What == "":
		a = ledgerAction(e.Action, e.Host)
	case strings.HasPrefix(e.What, AllowStart):
		if name = strings.TrimPrefix(e.What, AllowStart); e.VMName != nil {
			name = cmp.Or(e.VMName(name), name)
		}
		a = action{"override", "overrode", "the start guard for " + name + " on " + e.Host}
	case kind == "hosts":
		a = hostAction(route, name, d)
	case kind == "vms":
		if e.VMName != nil {
			name = cmp.Or(e.VMName(strings.ToLower(name)), name)
		}
		a = vmAction(route, name, d)
	default:
		a = clusterAction(strings.TrimSuffix(kind+"/"+route, "/"), name, d)
	}
	return cmp.Or(a, action{"request", "requested", cmp.Or(request, e.Action, "something unknown")})
}

// splitPath takes the name of a host, VM or token out of a path, as in "hosts/h2/fence/off".
func splitPath(path string) (kind, name, route string) {
	for _, kind := range []string{"hosts", "vms", "tokens", "invitations", "raft/servers"} {
		if rest, ok := strings.CutPrefix(path, kind+"/"); ok {
			name, route, _ = strings.Cut(rest, "/")
			if plain, err := url.PathUnescape(name); err == nil && !strings.ContainsFunc(plain, notPrintable) {
				name = plain
			}
			return kind, name, route
		}
	}
	return path, "", ""
}

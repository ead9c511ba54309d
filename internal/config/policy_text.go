package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain/suggest"
)

// This file has the syntax of a policy's values, which 'haven vm set' and the file of rules share.

// SetPolicyField parses the value of one field. A list is separated by commas, or is JSON. An empty list means "none"
// rather than "unset".
func SetPolicyField(p *haven.Policy, name, value string) (err error) {
	switch {
	case !slices.Contains(haven.PolicyFields(), name):
		return UnknownPolicyField(name)
	case isPolicyList(name) && strings.HasPrefix(value, "["):
		return setListFromJSON(p, name, value)
	case isPolicyList(name):
		clearList(p, name)
		if value == "" {
			return nil
		}
		for item := range strings.SplitSeq(value, ",") {
			if err := addToList(p, name, strings.TrimSpace(item)); err != nil {
				return err
			}
		}
		return nil
	case value == "":
		return errors.New("the value is missing; to clear a field, use 'haven vm unset'")
	}
	switch name {
	case "priority":
		p.Priority, err = choose("the value", value, haven.Priorities()...)
	case "restarts_in_place":
		n, ok := parseInt(value)
		if !ok {
			return fmt.Errorf("%q is not a whole number", value)
		}
		p.RestartsInPlace = &n
	case "storage_lost":
		p.StorageLost, err = choose("the value", value, haven.StorageLostReport, haven.StorageLostRestart)
	case "isolation":
		p.Isolation, err = choose("the value", value, haven.IsolationLeave, haven.IsolationShutdown, haven.IsolationPowerOff)
	case "io_error":
		p.IOError, err = choose("the value", value, haven.IOErrorReport, haven.IOErrorResume, haven.IOErrorRestart)
	case "heartbeat":
		p.Heartbeat, err = choose("the value", value, haven.HeartbeatOff, haven.HeartbeatReset, haven.HeartbeatRestart)
	case "failback":
		p.Failback, err = choose("the value", value, haven.FailbackOn, haven.FailbackOff)
	case "network_lost":
		p.NetworkLost, err = choose("the value", value, haven.NetworkLostReport, haven.NetworkLostMigrate, haven.NetworkLostIgnore)
	}
	return err
}

// UnknownPolicyField returns the error for a name that no field of a policy has.
func UnknownPolicyField(name string) error {
	fields := haven.PolicyFields()
	return fmt.Errorf("unknown field%s", cmp.Or(suggest.Hint(name, fields), "; the fields are "+strings.Join(fields, ", ")))
}

// choose returns the allowed word that a text means.
func choose[T ~string](what, text string, allowed ...T) (T, error) {
	if word, ok := matchWord(cmp.Or(rewrittenWord(text), text), allowed); ok {
		return word, nil
	}
	return "", fmt.Errorf("%s must be %s, not %q%s", what, suggest.Or(textsOf(allowed, wordText)), text, suggest.Hint(text, allowed))
}

func isPolicyList(name string) bool {
	return slices.Contains([]string{"allowed_hosts", "preferred_hosts", "groups", "start_after"}, name)
}

func clearList(p *haven.Policy, name string) {
	switch name {
	case "allowed_hosts":
		p.AllowedHosts = []haven.HostID{}
	case "preferred_hosts":
		p.PreferredHosts = []haven.HostID{}
	case "groups":
		p.Groups = []haven.Group{}
	case "start_after":
		p.StartAfter = []haven.StartAfter{}
	}
}

func addToList(p *haven.Policy, name, item string) error {
	switch name {
	case "allowed_hosts":
		return appendParsed(&p.AllowedHosts, item, parsePolicyHost)
	case "preferred_hosts":
		return appendParsed(&p.PreferredHosts, item, parsePolicyHost)
	case "groups":
		return appendParsed(&p.Groups, item, parseGroup)
	}
	return appendParsed(&p.StartAfter, item, parseStartAfter)
}

func appendParsed[T any](list *[]T, text string, parse func(string) (T, error)) error {
	v, err := parse(text)
	if err == nil {
		*list = append(*list, v)
	}
	return err
}

func setListFromJSON(p *haven.Policy, name, value string) error {
	if !json.Valid([]byte(value)) {
		return fmt.Errorf("%q is not JSON; write the list without brackets, as in a,b", value)
	}
	decoder := json.NewDecoder(strings.NewReader(fmt.Sprintf("{%q:%s}", name, value)))
	decoder.DisallowUnknownFields()
	return decoder.Decode(p)
}

// parsePolicyHost ignores case, as host names do.
func parsePolicyHost(s string) (haven.HostID, error) { return haven.ParseHostID(strings.ToLower(s)) }

func parseGroup(s string) (g haven.Group, err error) {
	parts := strings.Split(s, "/")
	if len(parts) < 2 || len(parts) > 3 {
		return g, fmt.Errorf("%q is not NAME/RULE or NAME/RULE/STRENGTH, such as web/keep-apart/strict", s)
	}
	g.Name = parts[0]
	g.Rule, err = parseGroupRule(parts[1])
	if err == nil && len(parts) == 3 && parts[2] != "" {
		g.Strength, err = parseGroupStrength(parts[2])
	}
	return g, err
}

func parseGroupRule(s string) (haven.GroupRule, error) {
	return choose("the rule", s, haven.KeepTogether, haven.KeepApart)
}

func parseGroupStrength(s string) (haven.GroupStrength, error) {
	return choose("the strength", s, haven.GroupStrict, haven.GroupPreferred)
}

// parseStartAfter reads VM/READY/TIMEOUT. No VM has a slash in its name.
func parseStartAfter(s string) (haven.StartAfter, error) {
	parts := strings.Split(s, "/")
	after := haven.StartAfter{VM: parts[0]}
	if len(parts) > 3 {
		return after, fmt.Errorf("%q is not VM, VM/READY or VM/READY/TIMEOUT", s)
	}
	if len(parts) > 1 {
		after.Ready = haven.Readiness(parts[1])
		if _, isTime := parseSeconds(parts[1]); isTime {
			return after, fmt.Errorf("%q lacks a condition; write %[2]s/delay:%[3]s to wait that long, or %[2]s/running/%[3]s for a timeout", s, parts[0], parts[1])
		}
		delay, isDelay := strings.CutPrefix(parts[1], "delay:")
		if n, ok := parseSeconds(delay); isDelay && ok {
			after.Ready = haven.Readiness(fmt.Sprint("delay:", n))
		}
	}
	if len(parts) > 2 {
		n, ok := parseSeconds(parts[2])
		if !ok {
			return after, fmt.Errorf("%q is not a timeout; write whole seconds or a duration, such as 300 or 5m", parts[2])
		}
		after.TimeoutS = n
	}
	return after, nil
}

// parseSeconds reads a positive number of whole seconds, with or without a unit.
func parseSeconds(text string) (int, bool) {
	if n, ok := parseInt(text); ok {
		return n, n > 0
	}
	d, ok := parseDuration(text)
	return int(d / time.Second), ok && d > 0 && d%time.Second == 0
}

// PolicyValue is a field of a policy in the shortest form that SetPolicyField reads.
type PolicyValue struct {
	Field string
	// Items has one value, or the entries of a list.
	Items []string
}

// String returns the value for people.
func (v PolicyValue) String() string { return cmp.Or(strings.Join(v.Items, ","), "none") }

// PolicyValues returns the fields that are set, in the order of haven.PolicyFields.
func PolicyValues(p haven.Policy) (all []PolicyValue) {
	add := func(field string, isSet bool, items ...string) {
		if isSet {
			all = append(all, PolicyValue{field, slices.Clone(items)})
		}
	}
	add("priority", p.Priority != "", string(p.Priority))
	add("allowed_hosts", p.AllowedHosts != nil, textsOf(p.AllowedHosts, wordText)...)
	add("preferred_hosts", p.PreferredHosts != nil, textsOf(p.PreferredHosts, wordText)...)
	add("groups", p.Groups != nil, textsOf(p.Groups, GroupText)...)
	add("start_after", p.StartAfter != nil, textsOf(p.StartAfter, StartAfterText)...)
	if p.RestartsInPlace != nil {
		add("restarts_in_place", true, strconv.Itoa(*p.RestartsInPlace))
	}
	add("storage_lost", p.StorageLost != "", string(p.StorageLost))
	add("isolation", p.Isolation != "", string(p.Isolation))
	add("io_error", p.IOError != "", string(p.IOError))
	add("heartbeat", p.Heartbeat != "", string(p.Heartbeat))
	add("failback", p.Failback != "", string(p.Failback))
	add("network_lost", p.NetworkLost != "", string(p.NetworkLost))
	return all
}

func wordText[T ~string](word T) string { return string(word) }

func textsOf[T any](list []T, text func(T) string) []string {
	texts := make([]string, len(list))
	for i, v := range list {
		texts[i] = text(v)
	}
	return texts
}

// GroupText returns NAME/RULE, followed by a strength that is not the default.
func GroupText(g haven.Group) string { return g.Name + "/" + GroupRuleText(g) }

// GroupRuleText is like GroupText, without the name.
func GroupRuleText(g haven.Group) string {
	if g.Strength == haven.GroupStrict {
		return string(g.Rule) + "/" + string(g.Strength)
	}
	return string(g.Rule)
}

// StartAfterText returns VM/READY/TIMEOUT, without the defaults at its end.
func StartAfterText(a haven.StartAfter) string {
	ready, timeout := cmp.Or(a.Ready, haven.ReadyRunning), a.Timeout()
	switch {
	case timeout == haven.DefaultStartTimeoutS && ready == haven.ReadyRunning:
		return a.VM
	case timeout == haven.DefaultStartTimeoutS:
		return fmt.Sprintf("%s/%s", a.VM, ready)
	case timeout%60 == 0:
		return fmt.Sprintf("%s/%s/%dm", a.VM, ready, timeout/60)
	}
	return fmt.Sprintf("%s/%s/%ds", a.VM, ready, timeout)
}

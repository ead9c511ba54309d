package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain/suggest"
)

// fieldName converts the XML spelling of a field (io-error) to the JSON spelling (io_error), so that both are
// accepted.
func fieldName(s string) string { return strings.ReplaceAll(s, "-", "_") }

// parsePolicy parses FIELD=VALUE arguments.
func parsePolicy(words []string) (haven.Policy, error) {
	var p haven.Policy
	seen := map[string]bool{}
	for _, word := range words {
		name, value, ok := strings.Cut(word, "=")
		name = fieldName(name)
		switch {
		case !ok:
			return p, fmt.Errorf("%q is not FIELD=VALUE", word)
		case seen[name]:
			return p, fmt.Errorf("%s is set twice", name)
		}
		seen[name] = true
		if err := parseField(&p, name, value); err != nil {
			return p, fmt.Errorf("%s: %w", name, err)
		}
	}
	return p, p.Validate()
}

func parseField(p *haven.Policy, name, value string) (err error) {
	switch name {
	case "allowed_hosts":
		p.AllowedHosts, err = parseList(value, parseHost)
		return err
	case "preferred_hosts":
		p.PreferredHosts, err = parseList(value, parseHost)
		return err
	case "groups":
		p.Groups, err = parseList(value, parseGroup)
		return err
	case "start_after":
		p.StartAfter, err = parseList(value, parseStartAfter)
		return err
	}
	if values := policyValues(name); len(values) > 0 && value != "" && !slices.Contains(values, value) {
		return notOneOf("the value", value, values)
	}
	if value == "" && slices.Contains(haven.PolicyFields(), name) {
		return errors.New("the value is missing; to clear a field, use 'haven vm unset'")
	}
	switch name {
	case "priority":
		p.Priority = haven.Priority(value)
	case "restarts_in_place":
		n, err := strconv.Atoi(value)
		if err != nil {
			return fmt.Errorf("%q is not a whole number", value)
		}
		p.RestartsInPlace = &n
	case "storage_lost":
		p.StorageLost = haven.StorageLostPolicy(value)
	case "isolation":
		p.Isolation = haven.IsolationPolicy(value)
	case "io_error":
		p.IOError = haven.IOErrorPolicy(value)
	case "heartbeat":
		p.Heartbeat = haven.HeartbeatPolicy(value)
	case "failback":
		p.Failback = haven.FailbackPolicy(value)
	case "network_lost":
		p.NetworkLost = haven.NetworkLostPolicy(value)
	default:
		return unknownField(name)
	}
	return nil
}

// policyValues returns the values of a field that has a fixed set of them.
func policyValues(field string) []string {
	return strings.Fields(map[string]string{
		"priority": "highest high medium low lowest off", "storage_lost": "report restart-elsewhere", "isolation": "leave shutdown power-off",
		"io_error": "report resume restart", "heartbeat": "off reset restart", "failback": "on off", "network_lost": "report migrate ignore",
	}[field])
}

func unknownField(name string) error {
	fields := haven.PolicyFields()
	return fmt.Errorf("unknown field%s", cmp.Or(suggest.Hint(name, fields), "; the fields are "+strings.Join(fields, ", ")))
}

// parseList parses a JSON array or a comma-separated list. An empty value gives an empty, non-nil list, which
// means "none" rather than "unset".
func parseList[T any](value string, one func(string) (T, error)) ([]T, error) {
	list := []T{}
	if strings.HasPrefix(value, "[") {
		err := json.Unmarshal([]byte(value), &list)
		return list, err
	}
	if value == "" {
		return list, nil
	}
	for word := range strings.SplitSeq(value, ",") {
		v, err := one(word)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}

func parseHost(s string) (haven.HostID, error) { return haven.ParseHostID(s) }

func parseGroup(s string) (haven.Group, error) {
	parts := strings.Split(s, "/")
	if len(parts) < 2 || len(parts) > 3 {
		return haven.Group{}, fmt.Errorf("%q is not NAME/RULE or NAME/RULE/STRENGTH", s)
	}
	g := haven.Group{Name: parts[0], Rule: haven.GroupRule(parts[1])}
	if rules := []string{string(haven.KeepTogether), string(haven.KeepApart)}; !slices.Contains(rules, parts[1]) {
		return g, notOneOf("the rule", parts[1], rules)
	}
	if len(parts) == 3 {
		if strengths := []string{string(haven.GroupStrict), string(haven.GroupPreferred)}; parts[2] != "" && !slices.Contains(strengths, parts[2]) {
			return g, notOneOf("the strength", parts[2], strengths)
		}
		g.Strength = haven.GroupStrength(parts[2])
	}
	return g, nil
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
	}
	if len(parts) > 2 {
		n, err := strconv.Atoi(parts[2])
		if err != nil || n < 1 {
			return after, fmt.Errorf("%q is not a timeout in whole seconds", parts[2])
		}
		after.TimeoutS = n
	}
	return after, nil
}

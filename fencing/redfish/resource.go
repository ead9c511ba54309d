package redfish

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"uuid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

const (
	pathMax = 512
	root    = "/redfish/v1"
)

// system holds the relevant fields of a ComputerSystem.
type system struct {
	Type       string  `json:"@odata.type"`
	UUID       string  `json:"UUID"`
	PowerState *string `json:"-"`
	Restore    any     `json:"PowerRestorePolicy"` // untyped, so that an odd value cannot fail a reading
	Actions    actions `json:"Actions"`
	Links      struct {
		Chassis []link `json:"Chassis"`
	} `json:"Links"`

	light light
	path  string
}

// actions is the Actions property of a system.
type actions struct {
	Reset      resetAction `json:"#ComputerSystem.Reset"`
	CiscoReset resetAction `json:"#System.Reset"` // Cisco IMC 3
}

type resetAction struct {
	Target     string   `json:"target"`
	Allowable  []string `json:"ResetType@Redfish.AllowableValues"`
	ActionInfo string   `json:"@Redfish.ActionInfo"`
}

func (a actions) reset() resetAction {
	if a.Reset.Target == "" {
		return a.CiscoReset
	}
	return a.Reset
}

// UnmarshalJSON decodes the system and its identify light. PowerState is matched
// case-sensitively, because encoding/json would take the last property of that name
// in any case. Any other property of the wrong type counts as missing, so that it
// cannot prevent fencing.
func (s *system) UnmarshalJSON(data []byte) error {
	type plain system // without this method
	var exact map[string]json.RawMessage
	if err := json.Unmarshal(data, &exact); err != nil {
		return err
	}
	_, _ = json.Unmarshal(data, (*plain)(s)), json.Unmarshal(data, &s.light)
	s.PowerState = nil
	if state, ok := exact["PowerState"]; ok {
		return json.Unmarshal(state, &s.PowerState)
	}
	return nil
}

// check rejects a resource that is not a ComputerSystem. A chassis or a manager also
// has a PowerState, but it is not the host's.
func (s *system) check() error {
	name, _, _ := strings.Cut(strings.TrimPrefix(s.Type, "#"), ".")
	if name != "ComputerSystem" && !strings.HasSuffix(name, "_ComputerSystem") { // Cisco IMC 3 adds a prefix.
		return fmt.Errorf("%w: %s is not a ComputerSystem resource", fencing.ErrUnsupported, s.path)
	}
	return nil
}

// power returns the state if it is On or Off, and an error otherwise. A system that
// is powering off may still write to its disks.
func (s *system) power() (haven.PowerState, error) {
	if s.PowerState == nil {
		return haven.PowerUnknown, fmt.Errorf("%w: the system has no PowerState", fencing.ErrNoState)
	}
	switch *s.PowerState {
	case "On":
		return haven.PowerOn, nil
	case "Off":
		return haven.PowerOff, nil
	case "PoweringOn", "PoweringOff", "Paused":
		return haven.PowerUnknown, fmt.Errorf("%w: its power state is %s", fencing.ErrNoState, *s.PowerState)
	}
	return haven.PowerUnknown, fmt.Errorf("%w: its PowerState is not a Redfish value", fencing.ErrNoState)
}

// restorePolicy returns what the BMC does when power returns after an outage.
func (s *system) restorePolicy() fencing.Restore {
	value, _ := s.Restore.(string)
	return map[string]fencing.Restore{
		"AlwaysOff": fencing.RestoreStayOff, "LastState": fencing.RestorePrevious, "AlwaysOn": fencing.RestoreOn,
	}[value]
}

// light is the indicator of a system or a chassis. Newer BMCs have Location,
// older ones LED, some both.
type light struct {
	Location *bool   `json:"LocationIndicatorActive"`
	LED      *string `json:"IndicatorLED"`
	Tag      string  `json:"@odata.etag"`

	header string // the response's ETag header
}

func (l light) any() bool { return l.Location != nil || l.LED != nil }

func (l light) etag() string {
	if l.header != "" {
		return l.header
	}
	return l.Tag
}

// blinkPatches returns the PATCH bodies that may make the light blink, in order of preference.
func (l light) blinkPatches() []any {
	var c []any
	if l.Location != nil {
		c = append(c, map[string]bool{"LocationIndicatorActive": true})
	}
	if l.LED != nil {
		c = append(c, map[string]string{"IndicatorLED": "Blinking"}, map[string]string{"IndicatorLED": "Lit"})
	}
	return c
}

// offPatches returns the PATCH bodies that may turn the light off, in order of preference.
func (l light) offPatches() []any {
	var c []any
	if l.Location != nil {
		c = append(c, map[string]bool{"LocationIndicatorActive": false})
	}
	if l.LED != nil {
		c = append(c, map[string]string{"IndicatorLED": "Off"})
	}
	return c
}

type actionInfo struct {
	Parameters []struct {
		Name      string   `json:"Name"`
		Allowable []string `json:"AllowableValues"`
	} `json:"Parameters"`
}

func (a actionInfo) resetTypes() []string {
	for _, p := range a.Parameters {
		if p.Name == "ResetType" {
			return p.Allowable
		}
	}
	return nil
}

type collection struct {
	Members []link `json:"Members"`
	Next    string `json:"Members@odata.nextLink"`
}

// only returns the path of the only member.
func (c collection) only() (string, error) {
	switch {
	case len(c.Members) == 0 && c.Next == "":
		return "", fmt.Errorf("%w: it has no computer system", fencing.ErrUnsupported)
	case len(c.Members) > 1 || c.Next != "":
		return "", fmt.Errorf("%w: the BMC has several computer systems; set the path of this host's system in the device's settings", fencing.ErrUnsupported)
	}
	p, err := localPath(c.Members[0].ID)
	if err != nil {
		return "", fmt.Errorf("%w: its only system: %w", fencing.ErrUnsupported, err)
	}
	return p, nil
}

// parseUUID parses a UUID, with hyphens anywhere. It returns the empty GUID for invalid input.
func parseUUID(s string) fencing.GUID {
	u, err := uuid.Parse(strings.ReplaceAll(s, "-", ""))
	if err != nil {
		return ""
	}
	return fencing.NewGUID(u)
}

// localPath returns the path of a link, which must be below the Redfish root. A host
// in the link is ignored, because all requests go to the configured address.
func localPath(ref string) (string, error) {
	u, err := url.Parse(ref)
	if err != nil || len(ref) > pathMax {
		return "", errors.New("the link is not a path")
	}
	p := u.EscapedPath()
	if u.RawQuery != "" || u.Fragment != "" || (p != root && !strings.HasPrefix(p, root+"/")) || path.Clean(p) != strings.TrimSuffix(p, "/") {
		return "", fmt.Errorf("want the path of a resource below %s", root)
	}
	for _, c := range p {
		if c <= ' ' || c > '~' {
			return "", errors.New("want a path without spaces")
		}
	}
	return p, nil
}

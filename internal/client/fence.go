package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// FencePath returns the path for a fence action on a host: on, off, status, blink or test.
func FencePath(host haven.HostID, action haven.FenceAction) string {
	return "/v1/hosts/" + string(host) + "/fence/" + string(action)
}

// PathPowerOffLimitReset resets the count of power-offs toward the power-off limit.
const PathPowerOffLimitReset = "/v1/fence/cap/reset"

// FenceAnswer is the result of a fence action that an operator requested.
type FenceAnswer struct {
	Host   haven.HostID      `json:"host"`
	Action haven.FenceAction `json:"action"`
	// Status is done, failed, or begun if the action continues after the response.
	Status  string         `json:"status"`
	Detail  string         `json:"detail,omitempty"`
	Devices []DeviceStatus `json:"devices,omitempty"` // of status and test
	// DetailText repeats Detail.
	DetailText string `json:"detail_text,omitempty"`
	// AuditAt is the time of the audit entry that will have the result of a command that has begun.
	AuditAt time.Time `json:"audit_at,omitzero"`
}

// PathFenceLog lists the operators' fence actions, newest first.
const PathFenceLog = "/v1/fence/log"

// FenceAct records an operator's fence action: on, off, blink, confirm, release, trust-bmc or cap-reset.
type FenceAct struct {
	At     time.Time         `json:"at"`
	Action haven.FenceAction `json:"action"`
	Host   haven.HostID      `json:"host,omitempty"`
	By     string            `json:"by"`
	Reason string            `json:"reason,omitempty"`
	Force  bool              `json:"force,omitempty"`
}

// Fenced describes the fencing of a host that is waiting for an operator to release it.
type Fenced struct {
	Incident haven.IncidentID `json:"incident"`
	Proof    haven.ProofKind  `json:"proof"`
	At       time.Time        `json:"at"`
}

// DeviceStatus is the latest status or test result of one fence device.
type DeviceStatus struct {
	Device string           `json:"device"`
	Level  int              `json:"level"` // from 1
	Power  haven.PowerState `json:"power"`
	GUID   string           `json:"guid,omitempty"`
	// Storage is set for a device in fencing.storage. Level is then 0, and Power shows whether the host
	// has access to the storage.
	Storage bool `json:"storage,omitempty"`
	// Restore is the device's power restore policy: stay-off, previous or on. It is empty if unknown.
	Restore string `json:"restore,omitempty"`
	// Failed classifies the failure, and is empty on success. The values are auth (wrong user or
	// password), privilege (the account may not switch power), unreachable, busy (no free session, or
	// still starting), unsupported, rejected, identity (it seems to belong to another host) and other.
	// Advice suggests a fix.
	Failed string `json:"failed,omitempty"`
	Detail string `json:"detail,omitempty"`
	Advice string `json:"advice,omitempty"`
	// NewPin is the pin of the device's public key, if the settings have another.
	NewPin string `json:"new_pin,omitempty"`
	// Tested is the time of the last test by the answering agent's clock, or zero if there was none. Age
	// and Took are that test's age and duration. Via is the host that relayed it, if any. Since is when
	// the current result first appeared.
	Tested time.Time    `json:"tested,omitzero"`
	Age    Millis       `json:"age_ms,omitempty"`
	Took   Millis       `json:"took_ms,omitempty"`
	Via    haven.HostID `json:"via,omitempty"`
	Since  time.Time    `json:"since,omitzero"`
	// Trusted is set if an "off" reading from this device would now confirm the host off. Why gives the reason.
	Trusted bool   `json:"trusted"`
	Why     string `json:"why,omitempty"`
	// DetailText and WhyText repeat Detail and Why.
	DetailText string `json:"detail_text,omitempty"`
	WhyText    string `json:"why_text,omitempty"`
}

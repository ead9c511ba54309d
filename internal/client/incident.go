package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// Incident is one incident, with its time line.
type Incident struct {
	ID      haven.IncidentID `json:"id"`
	Host    haven.HostID     `json:"host"`
	Boot    haven.BootID     `json:"boot"`
	Step    haven.Step       `json:"step"`
	Verdict haven.Verdict    `json:"verdict"`
	Hold    haven.Hold       `json:"hold,omitzero"`
	// Cause is the first verdict that said what is wrong. Verdict is the latest.
	Cause haven.Verdict `json:"cause,omitempty"`
	// SuspectedAt is when the host first stopped responding, and OpenedAt when the incident was opened.
	// Both are by the master's clock.
	SuspectedAt time.Time `json:"suspected_at,omitzero"`
	OpenedAt    time.Time `json:"opened_at"`
	// FailedAt is when the host was found to have failed, if the incident began earlier with a lesser problem.
	FailedAt time.Time    `json:"failed_at,omitzero"`
	ClosedAt time.Time    `json:"closed_at,omitzero"`
	Outcome  string       `json:"outcome,omitempty"`
	Proof    *haven.Proof `json:"proof,omitempty"`
	// Hosts is set instead of Host for an outage of the whole cluster. SuspectedAt is then the last sign of life,
	// if known, and OpenedAt is when there was a master again. Missing are those that have not rebooted since.
	Hosts   []haven.HostID `json:"hosts,omitempty"`
	Missing []haven.HostID `json:"missing,omitempty"`
	// PoweredOffBy is the operator whose power-off led to the proof.
	PoweredOffBy string `json:"powered_off_by,omitempty"`
	// BMCLost is set if the host's BMC stopped responding together with the host.
	BMCLost bool `json:"bmc_lost,omitempty"`
	// PowerOnDue is set while Haven has yet to power the host on again, and PoweredOnAt once it has.
	// StaysOff says why it does not, although fencing.action is reboot.
	PowerOnDue  bool      `json:"power_on_due,omitempty"`
	PoweredOnAt time.Time `json:"powered_on_at,omitzero"`
	StaysOff    string    `json:"stays_off,omitempty"`
	// PartialProof is the latest proof that freed some VMs without proving the host dead.
	PartialProof *haven.Proof    `json:"partial_proof,omitempty"`
	Attempts     []FenceAttempt  `json:"attempts,omitempty"`
	VMs          []IncidentVM    `json:"vms,omitempty"`
	Timeline     []TimelineEntry `json:"timeline,omitempty"`
	// Stopped are the protected VMs that were not running when the host failed.
	Stopped []StoppedVM `json:"stopped,omitempty"`
	// ActionRequired lists what an operator must do before recovery can continue.
	ActionRequired []ActionRequired `json:"action_required,omitempty"`
	// Dropped counts the lines that were dropped from the middle of the time line.
	Dropped int `json:"dropped,omitempty"`
	// Response is the configured response that was started on the host itself.
	Response string `json:"response,omitempty"`
	// Recording locates the answering host's flight recording of the incident. Earlier masters may have their own.
	Recording *Recording `json:"recording,omitempty"`
	// Summary describes it in plain sentences. Lists of incidents have no Chart.
	Summary Summary `json:"summary,omitzero"`
	Chart   *Chart  `json:"chart,omitempty"`
	// These are Hold, Outcome, Response, Proof and PartialProof in plain words.
	HoldText         string `json:"hold_text,omitempty"`
	OutcomeText      string `json:"outcome_text,omitempty"`
	ResponseText     string `json:"response_text,omitempty"`
	ProofText        string `json:"proof_text,omitempty"`
	PartialProofText string `json:"partial_proof_text,omitempty"`
}

// Recording is a file that "haven replay" reads.
type Recording struct {
	Host haven.HostID `json:"host"`
	Path string       `json:"path"`
}

// FenceAttempt is one attempt to fence the host.
type FenceAttempt struct {
	N       int               `json:"n"`
	Action  haven.FenceAction `json:"action"`
	By      haven.HostID      `json:"by"`
	BegunAt time.Time         `json:"begun_at"`
	EndedAt time.Time         `json:"ended_at,omitzero"`
	Proved  bool              `json:"proved"`
	Detail  string            `json:"detail,omitempty"`
	// NothingSent is set if the attempt has ended and certainly sent no power command.
	NothingSent bool `json:"nothing_sent,omitempty"`
	// DetailText repeats Detail.
	DetailText string `json:"detail_text,omitempty"`
}

// IncidentVM is one VM of an incident's host, and where it is now.
type IncidentVM struct {
	VM          haven.VMID        `json:"vm"`
	Name        string            `json:"name"`
	Phase       string            `json:"phase"` // as in VM, or stopped if an operator cancelled its restart
	Owner       haven.HostID      `json:"owner"`
	Epoch       haven.Epoch       `json:"epoch"`
	OrderedAt   time.Time         `json:"ordered_at,omitzero"`
	Status      haven.OrderStatus `json:"status,omitempty"`
	ReportedAt  time.Time         `json:"reported_at,omitzero"`
	Hold        haven.Hold        `json:"hold,omitzero"`
	Explanation string            `json:"explanation,omitempty"`
	// Manager is set for a cloud manager's guest. Phase is then its result, or waiting or recovering.
	Manager haven.Manager `json:"manager,omitempty"`
	// DownSince, DownBy, AtLeast and NoMaster are as From and the same fields in [Outage].
	DownSince time.Time `json:"down_since,omitzero"`
	DownBy    time.Time `json:"down_by,omitzero"`
	AtLeast   bool      `json:"at_least,omitempty"`
	NoMaster  bool      `json:"no_master,omitempty"`
	// AwaitsProof is set while the VM cannot restart because its host is not confirmed off.
	AwaitsProof bool `json:"awaits_proof,omitempty"`
	// Crashes counts the VM's unexpected stops since the incident began, during the incident's first hour.
	Crashes *Crashes `json:"crashes,omitempty"`
	// Target is where this incident's latest order starts it. Superseded is set if Phase, Owner and
	// Hold are the result of later events.
	Target     haven.HostID `json:"target,omitempty"`
	Superseded bool         `json:"superseded,omitempty"`
	// Guest says whether its guest worked after this incident's restart. GuestThen is set if the VM migrated on while the
	// guest was cut off, or before there was a result. GuestText says both in plain words.
	Guest     GuestResult `json:"guest,omitzero"`
	GuestThen GuestResult `json:"guest_then,omitzero"`
	GuestText string      `json:"guest_text,omitempty"`
	// StateText says what became of it in this incident. HoldText is Hold in plain words.
	StateText string `json:"state_text,omitempty"`
	HoldText  string `json:"hold_text,omitempty"`
	// ExplanationText repeats Explanation.
	ExplanationText string `json:"explanation_text,omitempty"`
}

// TimelineEntry is one line of an incident's time line.
type TimelineEntry struct {
	At       time.Time        `json:"at"`
	Term     haven.Term       `json:"term"`
	By       haven.HostID     `json:"by"`
	Step     haven.Step       `json:"step"`
	What     string           `json:"what"`
	WhatText string           `json:"what_text,omitempty"` // repeats What
	Evidence []haven.Evidence `json:"evidence,omitempty"`
}

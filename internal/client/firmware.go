package client

import "time"

// FirmwareState describes an earlier UEFI and TPM state of a VM, without its content.
type FirmwareState struct {
	N       int       `json:"n"`
	SavedAt time.Time `json:"saved_at"`
	// Cause is why it was kept, as a stable word. Text is for people.
	Cause string `json:"cause"`
	Text  string `json:"text"`
	// Current is set when the VM's current copy is this state.
	Current bool `json:"current,omitempty"`
}

// FirmwareRestore is a restored state that is not yet in the files of the VM's host.
type FirmwareRestore struct {
	N int `json:"n"`
	// Problem is why the host could not write it.
	Problem string `json:"problem,omitempty"`
}

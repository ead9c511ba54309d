package client

// GuestNetwork is the state of one of the guests' networks on one host.
type GuestNetwork struct {
	Name   string `json:"name"`
	State  string `json:"state"` // up, down or unknown
	Detail string `json:"detail,omitempty"`
}

package ledger

import "time"

// maxSignerBytes bounds the signer's chain and sealed key.
const maxSignerBytes = 64 << 10

// Signer is the intermediate CA with which the master issues host certificates. It is kept apart from
// the settings, so that it reaches no host's cache and no setting can name it. It is never modified.
type Signer struct {
	Chain  string    `json:"chain"`  // certificates in PEM
	Sealed []byte    `json:"sealed"` // the private key, under a gossip key
	By     string    `json:"by"`
	At     time.Time `json:"at"`
}

// SetSigner installs or replaces the signer.
type SetSigner struct{ Signer }

func (SetSigner) kind() string { return "set-signer" }
func (SetSigner) since() int   { return joinLevel }

func (c SetSigner) apply(s *State, _ Position) error {
	switch {
	case c.By == "" || c.Chain == "" || len(c.Sealed) == 0:
		return reject("the signer lacks its certificate, its key or the operator's name")
	case len(c.Chain)+len(c.Sealed) > maxSignerBytes:
		return reject("the signer's certificates and key take more than %d bytes", maxSignerBytes)
	}
	s.Signer = &c.Signer
	return nil
}

func (c SetSigner) events(s *State) []Event {
	if s.Signer != nil && s.Signer.Chain == c.Chain {
		return nil
	}
	return operatorEvent(c.At, "", "", "", "%s installed a signer for host certificates", c.By)
}

// mergeSigner keeps the present signer across a restore. The backup's may have been replaced, or be
// sealed under a key that no longer exists.
func (s *State) mergeSigner(p *State) {
	if p.Signer != nil {
		s.Signer = p.Signer
	}
}

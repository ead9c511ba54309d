package storagebeat

import "fmt"

// mirrorLookup finds out whether a store lies on a mirror between the hosts, such as DRBD. After a split, each host
// reads its own writes back and sees none of the others'. Such a store still shows that a host is alive, but it
// cannot vote, and a write to it does not show that any other host could have read it.
type mirrorLookup struct {
	path string
	// find is fileid.Mirror.
	find func(path string) (string, error)
	// known is cleared after an error of the store, because its path may lead elsewhere afterwards.
	known bool
	name  string
}

// get returns the mirror's name, or "" if there is none.
func (m *mirrorLookup) get() (name string, err error) {
	if !m.known && m.find != nil {
		m.name, err = m.find(m.path)
		m.known = err == nil
	}
	return m.name, err
}

// refuseVote returns an error if the store is on a mirror.
func (m *mirrorLookup) refuseVote() error {
	name, err := m.get()
	if name != "" {
		return fmt.Errorf("it is on %s, where each host would have a vote of its own after a split; add a witness, or a store on other storage", name)
	}
	return err
}

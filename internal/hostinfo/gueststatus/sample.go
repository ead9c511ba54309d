package gueststatus

import (
	"time"

	"github.com/haven-ha/haven"
)

// SampleInterval is the time between two samples of a guest.
const SampleInterval = 5 * time.Second

// Sample is what a host has seen of one running VM since the previous sample.
type Sample struct {
	// QEMUAnswers is No once its QEMU has been stopped, or has left a request unanswered, for longer than a
	// SampleInterval. A libvirt that hangs, or is busy with a long job of this VM, never makes it No.
	QEMUAnswers haven.Tri
	// Resets counts the guest's resets since the previous sample.
	Resets int
	// Interfaces leaves out those whose link a user has set to down. InterfacesKnown is false if they could not be listed.
	Interfaces      []Interface
	InterfacesKnown bool
}

// Interface is one network interface of a running VM.
type Interface struct {
	// MAC is the address in the VM's definition, in lower case.
	MAC     string
	Network haven.GuestNetwork
	// Attached says whether its device on the host is up and connected to its network. If it is No, Problem and Fix
	// become the Detail and the Fix of the guest's Status.
	Attached haven.Tri
	Problem  string
	Fix      string
	// Watched is set if its frames were observed since the previous sample. Traffic is valid only then.
	Watched bool
	Traffic Traffic
	// SentEarlier is set in the sample that begins the watch, if the device has counted a frame from the VM before.
	SentEarlier bool
	// HostMACs are the addresses of this host's own devices, whose frames are not from beyond the host. A guest's former
	// peer is among them if the guest has moved to that peer. It is empty if the host routes for this interface, because
	// those frames then count. It is sorted, and must not be modified.
	HostMACs []string
}

// Traffic is what the Ethernet headers on one interface showed.
type Traffic struct {
	// Sent is set if the guest sent any frame, and SentARP if one of them was ARP that may leave the host.
	Sent    bool
	SentARP bool
	// SentTo and ReceivedFrom are about unicast IP that goes or comes from beyond the host. Each has one entry for each
	// Family of which there was such a frame, with the machine at the other end of one of those frames.
	SentTo       []Peer
	ReceivedFrom []Peer
}

// Peer is a machine that exchanges unicast IP with a guest. It may be a router.
type Peer struct {
	Family Family
	// MAC is in lower case.
	MAC string
}

package demo

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/enroll"
)

// joinTimeout is less than the page waits for an answer.
const joinTimeout = 20 * time.Second

// spareMachine is the machine that the page's user can add to the cluster.
type spareMachine struct {
	Host    haven.HostID `json:"host"`
	Address string       `json:"address"`
	BMC     string       `json:"bmc"`
}

// spare returns nil once the machine has joined.
func (d *demo) spare() *spareMachine {
	h := d.cluster.Spare()
	if h == nil {
		return nil
	}
	return &spareMachine{h.ID, h.Addr.String(), netip.MustParseAddrPort(h.BMC.Addr()).Addr().String()}
}

// join runs a join command on the spare machine.
func (d *demo) join(w http.ResponseWriter, r *http.Request) {
	var q struct {
		Token string `json:"token"`
	}
	if !decodeRequest(w, r, &q) {
		return
	}
	token, err := enroll.ParseToken(q.Token)
	if err != nil {
		problem(w, http.StatusBadRequest, err.Error())
		return
	}
	for _, agent := range token.Addresses { // Anybody can write a token.
		if !d.addresses[agent.Addr()] {
			problem(w, http.StatusForbidden, "the demo contacts nothing outside itself, and this token is of another cluster")
			return
		}
	}
	d.joining.Lock()
	defer d.joining.Unlock()
	h := d.cluster.Spare()
	if h == nil {
		problem(w, http.StatusConflict, "the spare machine has joined already")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), joinTimeout)
	defer cancel()
	acted(w, h.Join(ctx, token))
}

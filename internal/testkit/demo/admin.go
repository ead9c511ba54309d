package demo

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

// The page has no login, and a real admin can have the agents run programs, read this user's files and send them
// anywhere. So requests reach the agents as those of an operator, except for the routes in this file.

// maxRequestBytes bounds a request that the demo reads before it passes it on.
const maxRequestBytes = 1 << 20

// handleAdmin adds the routes on which the page's user is an admin.
func (d *demo) handleAdmin(mux *http.ServeMux) {
	for _, pattern := range []string{
		"GET /v1/whoami", "GET " + client.PathConfig, "POST /v1/hosts/{host}/trust-bmc", "POST " + client.PathInvitations + "/{host}/revoke",
	} {
		mux.Handle(pattern, d.asAdmin)
	}
	for _, control := range []string{"resume", "skip", "cancel", "confirm"} {
		mux.Handle("POST "+client.PathRoll+"/"+control, d.asAdmin)
	}
	mux.Handle("POST "+client.PathRoll, checked(checkRoll, d.asAdmin))
	mux.Handle("POST "+client.PathConfig, checked(checkSettings, d.asAdmin))
	mux.Handle("POST "+client.PathInvitations, checked(d.checkInvitation, d.asAdmin))
}

// checked passes on the requests that check allows. It encodes them again, so that the agent reads what was checked.
func checked[T any](check func(T) error, next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request T
		if !decodeRequest(w, r, &request) {
			return
		}
		if err := check(request); err != nil {
			problem(w, http.StatusForbidden, err.Error())
			return
		}
		body, err := json.Marshal(request)
		if err != nil {
			problem(w, http.StatusInternalServerError, err.Error())
			return
		}
		r = r.Clone(r.Context())
		r.Body = io.NopCloser(bytes.NewReader(body))
		r.ContentLength = int64(len(body))
		next.ServeHTTP(w, r)
	}
}

// decodeRequest reads a request's JSON. If it cannot, it answers the request and returns false.
func decodeRequest(w http.ResponseWriter, r *http.Request, into any) bool {
	decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(into)
	if err != nil {
		problem(w, http.StatusBadRequest, "the request cannot be read: "+err.Error())
	}
	return err == nil
}

func checkRoll(q client.RollRequest) error {
	if len(q.Run)+len(q.Check) > 0 {
		return errors.New("the demo's hosts run no programs; leave the programs out, and only reboot the hosts")
	}
	return nil
}

var (
	// recipientKey matches a recipient's section, or one key in it.
	recipientKey = regexp.MustCompile(`^notify\.(?:email|snmp|webhook)\.\d+(?:\.([a-z_]+))?$`)
	storedSecret = regexp.MustCompile(`^` + config.SecretPrefix + `[a-z0-9][a-z0-9._-]*$`)
)

// checkSettings allows what an operator may change, and recipients that name no file.
func checkSettings(q client.SettingsAct) error {
	if q.Replace || len(q.Changes) > 0 {
		return errors.New("the demo changes settings only by set and unset")
	}
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(q.Set)), q.Unset) {
		if config.NeedsAdmin(key) && !recipientKey.MatchString(key) {
			return fmt.Errorf("the demo does not change %s, because such settings can name programs, files and other machines", key)
		}
	}
	for key, value := range q.Set {
		match := recipientKey.FindStringSubmatch(key)
		if match == nil {
			continue
		}
		switch field := match[1]; {
		case field == "":
			return errors.New("the demo takes a recipient only key by key")
		case field == "ca_file", field == "body_file", strings.HasSuffix(field, "_file") && !storedSecret.MatchString(value):
			return fmt.Errorf("%s: the demo reads no files", key)
		}
	}
	return nil
}

// checkInvitation allows only the spare machine, because the master contacts the BMC of an invited host.
func (d *demo) checkInvitation(q client.InviteAct) error {
	spare := d.spare()
	switch {
	case spare == nil:
		return errors.New("the demo's only spare machine has joined already; start the demo again for another")
	case q.Host != spare.Host:
		return fmt.Errorf("the demo's spare machine is called %s; enter that name", spare.Host)
	case !slices.Contains([]string{"", "none", spare.BMC}, q.BMC):
		return fmt.Errorf("the demo contacts nothing outside itself; the BMC of %s is at %s", spare.Host, spare.BMC)
	case q.Address != "" && q.Address != spare.Address:
		return fmt.Errorf("the demo contacts nothing outside itself; %s is at %s", spare.Host, spare.Address)
	case q.BMCPin != "" || len(q.Set) > 0:
		return errors.New("the demo's spare machine takes no further settings")
	}
	return nil
}

package nova

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// maxPages ends a listing whose pages never end.
const maxPages = 1000

// powerRunning is the power_state of a running domain.
const powerRunning = 1

var errHidden = errors.New("the servers' hosts are hidden from this user, who needs the admin role")

type server struct {
	ID, Name string
	// Domain is empty if policy hides the host, which is otherwise null for a shelved server.
	Domain   string `json:"OS-EXT-SRV-ATTR:instance_name"`
	Host     string `json:"OS-EXT-SRV-ATTR:host"`
	State    string `json:"OS-EXT-STS:vm_state"`
	Task     string `json:"OS-EXT-STS:task_state"`
	Power    int    `json:"OS-EXT-STS:power_state"`
	Image    any    // "" if it boots from a volume
	Metadata map[string]string
	Fault    struct{ Message string }
	Flavor   struct {
		Ephemeral  int
		ExtraSpecs map[string]string `json:"extra_specs"`
	}
	RootDevice string                `json:"OS-EXT-SRV-ATTR:root_device_name"`
	Volumes    []struct{ ID string } `json:"os-extended-volumes:volumes_attached"`
	volumeTPM  bool
}

// links are those of one page of a list.
type links []struct{ Rel string }

func (l links) more() bool { return slices.Contains(l, struct{ Rel string }{"next"}) }

func (c *Client) server(ctx context.Context, id string) (server, error) {
	var reply struct{ Server server }
	if err := c.get(ctx, "/servers/"+url.PathEscape(id), &reply); err != nil {
		return server{}, fmt.Errorf("read server %s: %w", id, explainNeutronError(err))
	}
	if reply.Server.Domain == "" {
		return server{}, errHidden
	}
	return reply.Server, nil
}

// explainNeutronError explains an error of which Nova gives only the class. It asks Neutron for the
// security groups of every server that it shows.
func explainNeutronError(err error) error {
	if text := err.Error(); strings.Contains(text, "neutronclient.") || strings.Contains(text, "keystoneauth1.") {
		return fmt.Errorf("nova-api cannot reach Neutron: %w", err)
	}
	return err
}

// Guests lists the servers of all projects on a host.
func (c *Client) Guests(ctx context.Context, host string) ([]vmrestart.Guest, error) {
	// For a wrong name or a cell that is down, the list of servers is empty and no error.
	if _, err := c.service(ctx, host); err != nil {
		return nil, err
	}
	servers, err := c.servers(ctx, host, withImageProperties)
	if status := rest.Status(err); status == http.StatusNotAcceptable || status == http.StatusInternalServerError {
		servers, err = c.servers(ctx, host, microversion)
	}
	if err != nil {
		return nil, fmt.Errorf("list the servers on %s: %w", host, explainNeutronError(err))
	}
	if len(servers) == 0 {
		return nil, nil
	}
	groups, err := c.groups(ctx, servers)
	if err != nil {
		return nil, fmt.Errorf("list server groups: %w", err)
	}
	c.findVolumeTPMs(ctx, host, servers)
	guests := make([]vmrestart.Guest, len(servers))
	for i, s := range servers {
		guests[i] = s.guest()
		guests[i].Groups = groups[s.ID]
	}
	return guests, nil
}

// servers lists the servers on a host. It builds each page's URL itself: behind a proxy, Nova's
// links often name an address that is not the catalog's, and the token must not go there.
func (c *Client) servers(ctx context.Context, host, version string) ([]server, error) {
	query := url.Values{"all_tenants": {"1"}, "host": {host}}
	var all []server
	for range maxPages {
		var page struct {
			Servers []server
			Links   links `json:"servers_links"`
		}
		if err := c.read(ctx, compute(version), "/servers/detail?"+query.Encode(), &page); err != nil {
			return nil, err
		}
		for _, s := range page.Servers {
			if s.Domain == "" {
				return nil, errHidden
			}
			if s.Host == host { // Nova drops a filter that policy does not allow
				all = append(all, s)
			}
		}
		if len(page.Servers) == 0 || !page.Links.more() {
			return all, nil
		}
		query.Set("marker", page.Servers[len(page.Servers)-1].ID)
	}
	return nil, fmt.Errorf("more than %d pages", maxPages)
}

func (s server) guest() vmrestart.Guest {
	g := vmrestart.Guest{
		ID: s.ID, Name: rest.Text(s.Name), Domain: s.Domain, State: s.State, Stopped: s.stopped(), Skip: s.skipReason(),
		Moving: s.moving(), Priority: rest.Text(s.Metadata["haven:priority"]),
		// A server that boots from a volume may still have data on an ephemeral disk.
		ImageDisk: s.Image != "" || s.Flavor.Ephemeral > 0,
	}
	if id, err := haven.ParseVMID(s.ID); err == nil {
		g.VM = id
	}
	switch strings.ToLower(strings.TrimSpace(s.Metadata["HA_Enabled"])) { // oslo's booleans
	case "true", "t", "yes", "y", "on", "1":
		g.HA = new(true)
	case "false", "f", "no", "n", "off", "0":
		g.HA = new(false)
	}
	return g
}

// stopped reports whether the server was out of service, or its owner had asked for that.
func (s server) stopped() bool {
	switch s.Task {
	case "powering-off", "pausing", "suspending":
		return true
	case "powering-on", "unpausing", "resuming":
		return false
	}
	switch s.State {
	case "active":
		return false
	case "error", "resized":
		return s.Power != powerRunning
	}
	return true
}

// ownerStopped reports whether a user has taken the server out of service. Nova also stops a server
// whose domain it finds shut off, as after a reboot of the host; that action has no user.
func (c *Client) ownerStopped(ctx context.Context, s server) (bool, error) {
	switch {
	case s.Task == "pausing" || s.Task == "suspending" || strings.HasPrefix(s.Task, "shelving"):
		return true, nil
	case s.Task != "powering-off" && (s.Task != "" || s.State != "stopped"):
		return s.Task == "" && slices.Contains([]string{"paused", "suspended", "shelved"}, s.State), nil
	}
	actions, err := c.actions(ctx, s.ID)
	for _, a := range actions {
		if a.Action == "stop" {
			return a.User != "", nil
		}
	}
	return false, err
}

func (s server) moving() bool { return s.Task == "migrating" || strings.HasPrefix(s.Task, "resize") }

func (s server) skipReason() string {
	suffix, prefixed := strings.CutPrefix(s.Name, "amphora-")
	_, notUUID := haven.ParseVMID(suffix)
	switch {
	case prefixed && notUUID == nil:
		return "it is an Octavia amphora, which Octavia replaces itself"
	case s.hasTPM():
		return "Nova cannot evacuate a server with a vTPM"
	case s.deleted():
		return "it is being deleted"
	case s.State == "building":
		return "it was still being built"
	case strings.HasPrefix(s.State, "shelved") || strings.HasPrefix(s.Task, "shelving"):
		return "it is shelved"
	}
	return ""
}

func (s server) deleted() bool {
	return s.State == "deleted" || s.State == "soft-delete" || s.Task == "deleting" || s.Task == "soft-deleting"
}

package minicluster_test

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// site is a cluster of three hosts, with the ways to ask it.
type site struct {
	*minicluster.Cluster
	api              *client.Client
	master, follower haven.HostID
	socket           string // leads to the API, for the command line
	running          int    // the number of VMs, which are called vm1, vm2 and so on
}

func newSite(t *testing.T) *site {
	t.Helper()
	c := startWith(t, 3, func(o *minicluster.Options) {
		o.OnEvent = func(world.Event) {}
		o.Log = func(haven.HostID) *slog.Logger { return slog.New(slog.DiscardHandler) }
		o.MemoryMiB, o.Childless = 1<<20, true
	})
	calm(t, c)
	s := &site{Cluster: c, api: must.Value(c.Client())(t), master: masterOf(t, c).ID, socket: filepath.Join(t.TempDir(), "s")}
	s.follower = c.Hosts()[slices.IndexFunc(c.Hosts(), func(h *minicluster.Host) bool { return h.ID != s.master })].ID
	gateway := httptest.NewUnstartedServer(must.Value(c.Gateway("alice", pki.RoleAdmin))(t))
	gateway.Listener.Close()
	gateway.Listener = must.Value(net.Listen("unix", s.socket))(t)
	gateway.Start()
	t.Cleanup(gateway.Close)
	return s
}

// add starts VMs on the hosts at the given places, and waits until all would fail over.
func (s *site) add(t *testing.T, places ...int) {
	t.Helper()
	for _, place := range places {
		s.running++
		must.Value(s.Hosts()[place].Machine.UserStart(world.XML(vmID(s.running), fmt.Sprint("vm", s.running), 512)))(t)
	}
	until(t, s.Cluster, "/v1/vms", "VMs that would fail over", func(vms []client.VM) bool {
		return len(slices.DeleteFunc(vms, func(v client.VM) bool { return !isReady(v) })) == s.running
	})
}

func isReady(v client.VM) bool { return v.Readiness != nil && v.Readiness.Hang == haven.Yes }

func get[T any](t *testing.T, s *site, at haven.HostID, path string) (answer T) {
	t.Helper()
	must.NoError(t, s.api.Get(t.Context(), at, path, &answer))
	return answer
}

func (s *site) set(t *testing.T, vm string, act client.VMAct) (answer client.VMDetail) {
	t.Helper()
	must.NoError(t, s.api.Post(t.Context(), s.follower, client.PathVMPolicy(vm), act, &answer))
	return answer
}

func (s *site) haven(t *testing.T, line string) {
	t.Helper()
	var stderr strings.Builder
	code := cli.Run(t.Context(), cli.Env{
		Args:   append(strings.Fields(line), "--socket", s.socket, "--config", s.socket+".yaml"),
		Stdout: io.Discard, Stderr: &stderr, Getenv: func(string) string { return "" }, Now: time.Now,
	})
	if code != cli.ExitOK {
		t.Fatalf("haven %s: exit code %d: %s", line, code, &stderr)
	}
}

func TestQuestionsAboutOneVM(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a quarter of a minute in real time")
	}
	s := newSite(t)
	s.add(t, 0, 1, 2, 0, 1, 2, 0, 1, 2, 0, 1, 2)
	for _, h := range s.Hosts()[1:] { // One VM that does not run is defined on two hosts.
		if !h.Machine.UserDefine(world.XML(vmID(9000), "vm5-template", 512)) {
			t.Fatal("cannot define the template")
		}
	}
	until(t, s.Cluster, "/v1/vms?name=vm5-template", "the template", func(vms []client.VM) bool { return len(vms) == 2 })
	t.Run("PartsEqualTheList", s.partsEqualTheList)
	t.Run("NoAnswerIsOlderThanThePolicy", s.noAnswerIsOlderThanThePolicy)
	t.Run("PolicyChangesCauseNoPassOfTheMaster", s.policyChangesCauseNoPass)
	t.Run("CostDoesNotGrowWithOtherHostsVMs", s.costDoesNotGrow)
}

func (s *site) partsEqualTheList(t *testing.T) {
	all := get[[]client.VM](t, s, s.master, "/v1/vms")
	those := func(keep func(client.VM) bool) []client.VM {
		return slices.DeleteFunc(slices.Clone(all), func(v client.VM) bool { return !keep(v) })
	}
	equal := func(path string, got, want any) {
		t.Helper()
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n got %s\nwant %s", path, must.Value(json.Marshal(got))(t), must.Value(json.Marshal(want))(t))
		}
	}
	for _, at := range []haven.HostID{s.master, s.follower} {
		var names []client.VMName
		for _, v := range all {
			same := those(func(other client.VM) bool { return other.VM == v.VM })
			equal(v.Name, get[client.VMDetail](t, s, at, client.PathVM(v.Name)).VM, same[0])
			equal(string(v.VM), get[[]client.VM](t, s, at, "/v1/vms?name="+string(v.VM)), same)
			names = append(names, client.VMName{VM: v.VM, Name: v.Name, Owner: v.Owner})
		}
		equal("names", get[[]client.VMName](t, s, at, "/v1/vms?brief=true"), names)
		equal("no name", get[[]client.VM](t, s, at, "/v1/vms?name=none"), []client.VM{})
		// The template's two entries are the sixth and the seventh, and stay on one page.
		equal("pages", s.pages(t, at, "/v1/vms?limit=3"), [][]client.VM{all[:3], all[3:7], all[7:10], all[10:13], all[13:]})
		third := those(func(v client.VM) bool { return v.Owner == s.Hosts()[2].ID })
		equal("a host's pages", s.pages(t, at, "/v1/vms?limit=4&host="+string(third[0].Owner)), [][]client.VM{third[:4], third[4:]})
		err := s.api.Get(t.Context(), at, "/v1/vms?after=gone", nil)
		if err == nil || !strings.Contains(err.Error(), "start again from the first page") {
			t.Errorf("a page after a VM that is gone, at %s: %v", at, err)
		}
		hosts := get[[]client.Host](t, s, at, "/v1/hosts?host="+string(s.follower))
		if len(hosts) != 1 || hosts[0].Host != s.follower || hosts[0].VMs != 4 {
			t.Errorf("one host: %+v", hosts)
		}
	}
}

// pages follows the links from a first page.
func (s *site) pages(t *testing.T, at haven.HostID, path string) (pages [][]client.VM) {
	t.Helper()
	for path != "" {
		var vms []client.VM
		page := client.Page{Entries: &vms}
		must.NoError(t, s.api.Get(t.Context(), at, path, &page))
		pages = append(pages, vms)
		path, _, _ = strings.Cut(strings.TrimPrefix(page.Link, "<"), ">")
	}
	return pages
}

// Three VMs that must stay apart on three hosts have nowhere to go. The policy of the third also strands the first two.
func (s *site) noAnswerIsOlderThanThePolicy(t *testing.T) {
	apart := client.VMAct{Set: haven.Policy{Groups: []haven.Group{{Name: "db", Rule: haven.KeepApart, Strength: haven.GroupStrict}}}}
	wouldRestart := map[string]func() bool{
		"the VM of another host": func() bool { return isReady(get[client.VM](t, s, s.master, client.PathVM("vm1"))) },
		"the list":               func() bool { return isReady(get[[]client.VM](t, s, s.follower, "/v1/vms")[0]) },
		"the capacity":           func() bool { return get[client.Capacity](t, s, s.master, "/v1/capacity").Survives == haven.Yes },
		"the status": func() bool {
			return get[client.Status](t, s, s.master, "/v1/status").Readiness.Hosts[0].Hang.Recovers == haven.Yes
		},
		"the status's capacity": func() bool { return get[client.Status](t, s, s.master, "/v1/status").Capacity.Survives == haven.Yes },
		"the plan": func() bool {
			plan := get[client.FailurePlan](t, s, s.master, "/v1/plan?fail="+string(s.Hosts()[0].ID))
			return !slices.ContainsFunc(plan.VMs, func(v client.PlannedVM) bool { return v.Recovers != haven.Yes })
		},
	}
	until(t, s.Cluster, "/v1/capacity", "spare capacity", func(c client.Capacity) bool { return c.Survives == haven.Yes })
	s.set(t, "vm1", apart)
	s.set(t, "vm2", apart)
	for what, ask := range wouldRestart {
		if answer := s.set(t, "vm3", apart); isReady(answer.VM) || ask() {
			t.Errorf("%s after the third VM joined the group: ready; its own answer was %+v", what, answer.Readiness)
		}
		if answer := s.set(t, "vm3", client.VMAct{Clear: []string{"groups"}}); !isReady(answer.VM) || !ask() {
			t.Errorf("%s after the third VM left the group: not ready; its own answer was %+v", what, answer.Readiness)
		}
	}
	for _, vm := range []string{"vm1", "vm2"} {
		s.set(t, vm, client.VMAct{Clear: []string{"groups"}})
	}
	nowhere := client.VMAct{Force: true, Set: haven.Policy{AllowedHosts: []haven.HostID{s.Hosts()[0].ID, "absent"}}}
	if answer := s.set(t, "vm1", nowhere); answer.Failover != client.FailoverBlocked || len(answer.Problems) != 1 {
		t.Errorf("with no other host allowed: %s, %q", answer.Failover, answer.Problems)
	}
	if answer := s.set(t, "vm1", client.VMAct{Clear: []string{"allowed_hosts"}}); !isReady(answer.VM) {
		t.Errorf("with all hosts allowed again: %+v", answer.Readiness)
	}
}

// A pass of the master follows a run of the detector, which is counted.
func (s *site) policyChangesCauseNoPass(t *testing.T) {
	const changes = 60
	runs := func() int {
		request := must.Value(http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+string(s.master)+"/metrics", nil))(t)
		transport := s.AsHost(s.follower)
		defer transport.CloseIdleConnections()
		response := must.Value(transport.RoundTrip(request))(t)
		defer response.Body.Close()
		count := regexp.MustCompile(`judge_lag_seconds_count (\d+)`).FindSubmatch(must.Value(io.ReadAll(response.Body))(t))
		return must.Value(strconv.Atoi(string(count[1])))(t)
	}
	begun, before := time.Now(), runs()
	for range changes {
		s.set(t, "vm4", client.VMAct{Set: haven.Policy{Priority: haven.PriorityHigh}})
	}
	got := runs() - before
	if regular := 2 * int(time.Since(begun)/detect.IdleInterval); got > regular+changes/4 {
		t.Errorf("%d runs for %d changes, of which up to %d are regular", got, changes, regular)
	}
}

func (s *site) costDoesNotGrow(t *testing.T) {
	const more = 400
	questions := map[string]func(){}
	for _, line := range []string{
		"vm show vm1", "vms vm1", "vm uri vm1", "explain vm1", "hosts kvm-01", "explain kvm-01",
		"vm set vm1 priority=high", "vm set vm1 groups=web/keep-apart start_after=vm2 preferred_hosts=kvm-01",
	} {
		questions["haven "+line] = func() { s.haven(t, line) }
	}
	for _, path := range []string{"/v1/vms?limit=10", "/v1/vms?host=kvm-01", "/v1/vms/vm1", "/v1/hosts/kvm-01", "/v1/vms?brief=true"} {
		questions[path] = func() { must.NoError(t, s.api.Get(t.Context(), s.master, path, nil)) }
		questions[path+", forwarded"] = func() { must.NoError(t, s.api.Get(t.Context(), s.follower, path, nil)) }
	}
	cost := func(ask func()) int {
		get[client.Status](t, s, s.master, "/v1/status") // Otherwise a page would plan for an earlier change of policy.
		return leastAllocations(ask)
	}
	few := map[string]int{}
	for what, ask := range questions {
		few[what] = cost(ask)
	}
	s.add(t, slices.Repeat([]int{1, 2}, more/2)...)
	for what, ask := range questions {
		many := cost(ask)
		t.Logf("%s: %d allocations, and %d with %d more VMs", what, few[what], many, more)
		if many-few[what] >= more {
			t.Errorf("%s allocates for each VM of other hosts", what)
		}
	}
}

// leastAllocations counts the allocations of the whole process during a call. The agents' regular work adds to some
// calls, so it returns the least of several counts.
func leastAllocations(call func()) int {
	least := math.MaxInt
	var before, after runtime.MemStats
	for range 15 {
		runtime.ReadMemStats(&before)
		call()
		runtime.ReadMemStats(&after)
		least = min(least, int(after.Mallocs-before.Mallocs))
	}
	return least
}

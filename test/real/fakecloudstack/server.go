// Package fakecloudstack is a CloudStack management server with one KVM cluster, for tests.
//
// It follows the source of release 4.22.1.0; each rule names its Java class. Durations of work
// are not from the source: they are drawn from a seed. Work is a queue of timed events that
// catches up at each access, so the server has no goroutine and also runs in virtual time.
package fakecloudstack

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Server is the management server. Use its fields, hosts and VMs only within [Server.Do].
type Server struct {
	// Settings has the values that listConfigurations returns.
	Settings map[string]string
	// PageSize is default.page.size.
	PageSize int
	// Denied are the commands that the role lacks.
	Denied []string
	// Failing has the error with which every job of a command fails.
	Failing map[string]string
	// JobFailures is how many more jobs fail at random, and StartFailures the same for agents' starts.
	JobFailures, StartFailures int
	// Pace is the typical duration of one piece of work. A start takes four times as long.
	Pace time.Duration
	// OnStart runs when an agent starts a domain.
	OnStart func(*VM, *Host)

	unsafe  func(format string, args ...any)
	mu      sync.Mutex
	random  *rand.Rand
	now     time.Time
	events  []event
	ids     int
	hosts   []*Host
	vms     []*VM
	jobs    []*job
	workers queue
}

type event struct {
	at  time.Time
	run func()
}

// New returns a server with default settings and connected hosts. It calls unsafe when it is made
// to start a second copy of a VM, or to stop a healthy one by force.
func New(seed uint64, unsafe func(format string, args ...any), hosts ...string) *Server {
	s := &Server{
		PageSize: 500, Pace: time.Second, Failing: map[string]string{}, OnStart: func(*VM, *Host) {},
		unsafe: unsafe, random: rand.New(rand.NewPCG(seed, 0)), workers: queue{free: haWorkers},
		Settings: map[string]string{
			"force.ha": "false", "vm.ha.enabled": "true", // HighAvailabilityManager and its Impl
			"cluster.threshold.enabled": "true", MemoryThreshold: "0.85", CPUThreshold: "0.85", // DeploymentClusterPlanner
		},
	}
	for i, name := range hosts {
		s.hosts = append(s.hosts, &Host{
			ID: s.newID(), Name: name, Address: fmt.Sprintf("192.0.2.%d", i+1), Status: "Up", ResourceState: "Enabled", Slots: 100, linked: true,
		})
	}
	return s
}

// Do carries out the work that is due, and then runs f with the server locked. All other methods
// except ServeHTTP must be called within it.
func (s *Server) Do(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for len(s.events) > 0 && !s.events[0].at.After(now) {
		e := s.events[0]
		s.events, s.now = s.events[1:], e.at
		e.run()
	}
	s.now = now
	f()
}

func (s *Server) after(d time.Duration, run func()) {
	s.events = append(s.events, event{s.now.Add(d), run})
	slices.SortStableFunc(s.events, func(a, b event) int { return a.at.Compare(b.at) })
}

// delay draws the duration of one piece of work.
func (s *Server) delay() time.Duration {
	return s.Pace/2 + time.Duration(s.random.Int64N(int64(s.Pace)))
}

// fails draws whether one of the remaining random failures happens now.
func (s *Server) fails(remaining *int) bool {
	if *remaining == 0 || s.random.IntN(3) > 0 {
		return false
	}
	*remaining--
	return true
}

func (s *Server) newID() string {
	s.ids++
	return fmt.Sprintf("00000000-0000-4000-8000-%012d", s.ids)
}

func find[T any](all []*T, is func(*T) bool) *T {
	if i := slices.IndexFunc(all, is); i >= 0 {
		return all[i]
	}
	return nil
}

// Host finds a host by its ID or name.
func (s *Server) Host(key string) *Host {
	return find(s.hosts, func(h *Host) bool { return h.ID == key || h.Name == key })
}

// VM finds a VM by its ID or name.
func (s *Server) VM(key string) *VM {
	return find(s.vms, func(v *VM) bool { return v.ID == key || v.Name == key })
}

// VMs returns all VMs.
func (s *Server) VMs() []*VM { return s.vms }

// Deploy adds a VM that runs on a host. If the host cannot be used, the VM is in state Error
// (UserVmManagerImpl.getDestinationHost).
func (s *Server) Deploy(v VM, host string) *VM {
	v.ID, v.Kind, v.State, v.work.free = cmp.Or(v.ID, s.newID()), cmp.Or(v.Kind, User), "Error", 1
	if h := s.Host(host); h.usable() {
		v.State, v.Host, v.RunsOn = "Running", h, h
	}
	s.vms = append(s.vms, &v)
	return &v
}

// queue runs a limited number of tasks at a time, in order. Each calls done at its end.
type queue struct {
	free    int
	waiting []func(done func())
}

func (q *queue) add(task func(done func())) {
	q.waiting = append(q.waiting, task)
	q.next()
}

func (q *queue) next() {
	if q.free == 0 || len(q.waiting) == 0 {
		return
	}
	task := q.waiting[0]
	q.waiting, q.free = q.waiting[1:], q.free-1
	task(func() {
		q.free++
		q.next()
	})
}

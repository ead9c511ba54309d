package sim_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// onThird fills in {third}, the host that has neither the master nor the desk's VM, and {other}, the VM that runs there.
func (l lifecycle) onThird(text string) string {
	return strings.NewReplacer("{third}", string(l.third.ID), "{other}", fmt.Sprint("vm", l.third.N())).Replace(text)
}

func (l lifecycle) says(line string, want int, patterns ...string) string {
	for i := range patterns {
		patterns[i] = l.onThird(patterns[i])
	}
	return l.expect(l.onThird(line), want, patterns...)
}

// refusal posts a request that must fail with a status, and returns the answer's one cause.
func (l lifecycle) refusal(path string, request any, status int) client.ErrorCause {
	err := l.Operate(l.onThird(l.fill(path)), request)
	answer, _ := errors.AsType[*client.Error](err)
	if answer == nil || answer.Status != status || len(answer.Causes) != 1 {
		l.Broken("%s: want status %d and one cause, got %v: %+v", path, status, err, answer)
		return client.ErrorCause{}
	}
	cause := answer.Causes[0]
	if text := cause.Text + " " + cause.Advice; strings.Contains(text, " --") || strings.Contains(text, "url_file") {
		l.Broken("%s: the cause names a flag or a key: %+v", path, cause)
	}
	return cause
}

func (l lifecycle) keepApart() {
	l.says("haven vm set {vm} groups=dc/keep-apart/strict", cli.ExitOK)
	l.says("haven vm set {other} groups=dc/keep-apart/strict", cli.ExitOK)
}

func TestRebootOfAGuest(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"is no crash, no reset loop and no downtime": func(l lifecycle) {
			for range 6 {
				l.expect("haven vm reboot {vm}", cli.ExitOK, "{vm} was asked to reboot")
				l.Calm(15 * time.Second)
			}
			if n := l.h.Machine.Reboots(l.vm()); n != 6 {
				l.Broken("the guest has rebooted %d times", n)
			}
			vm := get[client.VMDetail](l.Cluster, client.PathVM(string(l.vm())))
			if vm.Downtime != nil || vm.Crashes != nil || vm.Hold.Reason != "" {
				l.Broken("afterwards: %+v", vm)
			}
			l.expect("haven vms {vm}", cli.ExitOK, "{vm} is running", "!reset")
			l.expect("haven status --check", cli.ExitOK)
			l.expect("haven audit", cli.ExitOK, "requested the reboot of {vm}")
		},
		"that ignores it changes nothing": func(l lifecycle) {
			l.h.Machine.Deaf(true)
			l.expect("haven vm reboot {vm}", cli.ExitOK, "it keeps running")
			l.Calm(30 * time.Second)
			l.Crash(l.h.N())
			l.Recovered(time.Minute, l.h.N())
		},
		"is refused where it cannot work": func(l lifecycle) {
			installer := bytes.Replace(world.XML(sim.VMID(7), "installer", 64), []byte("</name>"), []byte("</name><on_reboot>destroy</on_reboot>"), 1)
			if _, err := l.h.Machine.UserStart(installer); err != nil {
				l.Broken("start: %v", err)
			}
			l.Sleep(5 * time.Second)
			l.says("haven vm reboot installer {other}", cli.ExitRefused, "it would stay off", "{other} was asked to reboot", "could not reboot 1 of 2 VMs: installer")
			l.expect("haven vm reboot vn1", cli.ExitFailed, `did you mean "vm1"`)
			l.h.Machine.Deaf(true)
			l.expect("haven vm shutdown {vm}", cli.ExitOK)
			l.expect("haven vm reboot {vm}", cli.ExitRefused, "was asked to shut down")
			l.expect("haven vm shutdown {vm} --force", cli.ExitOK)
			l.expect("haven vm reboot {vm}", cli.ExitRefused, "it is shut off", "haven vm start {vm}")
		},
	})
}

func TestStartOnANamedHost(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"goes there, also against a preference": func(l lifecycle) {
			l.says("haven vm start {vm} {third}", cli.ExitRefused, "already active on {host}", "haven vm migrate {vm} {third}")
			l.expect("haven vm set {vm} preferred_hosts={host}", cli.ExitOK)
			l.shutDown()
			l.says("haven vm start {vm} {third}x", cli.ExitFailed, `no VM or host "{third}x"; did you mean "{third}"`)
			l.says("haven vm start {vm} {third} --wait", cli.ExitOK, "{vm} is starting on {third}", "{vm} runs on {third}")
			l.Sleep(15 * time.Second)
			l.definedOnlyOn(l.third)
			l.says("haven audit", cli.ExitOK, "started {vm} on {third}")
		},
		"passes every check of a start": func(l lifecycle) {
			l.keepApart()
			l.shutDown()
			l.says("haven vm start {vm} {third}", cli.ExitRefused, "cannot start {vm}: {third}: runs another VM of anti-affinity group dc$")
			l.says("haven vm set {vm} allowed_hosts={host},"+string(l.Master().ID), cli.ExitOK)
			l.says("haven vm start {vm} {third}", cli.ExitRefused, "{third} is not one of the hosts on which it may run")
			l.expect("haven vm unset {vm} groups allowed_hosts", cli.ExitOK)
			l.says("haven maintenance on {third} --reason fans", cli.ExitOK)
			l.says("haven vm start {vm} --host {third}", cli.ExitRefused, "{third}: it was put into maintenance")
			l.says("haven maintenance off {third}", cli.ExitOK)
			l.h.KillAgent()
			l.says("haven vm start {vm} {third}", cli.ExitRefused, "{host} does not respond")
			l.staysOff()
		},
		"falls back if that cannot start it": func(l lifecycle) {
			l.shutDown()
			l.third.Machine.Refuse(errors.New("no such network"))
			l.says("haven vm start {vm} {third} --wait", cli.ExitFailed, "because {third} could not start it")
		},
		"works with the priority off, and not for a template": func(l lifecycle) {
			l.expect("haven vm set {vm} priority=off", cli.ExitOK)
			l.shutDown()
			l.says("haven vm start {vm} {third} --wait", cli.ExitOK, "{vm} runs on {third}")
			l.defineTemplate(l.h, 7)
			l.says("haven vm start template {third}", cli.ExitRefused, "haven vm migrate template {third}")
			l.says("haven vm migrate template {third}", cli.ExitOK)
			l.Sleep(5 * time.Second)
			l.says("haven vm start template {third} --wait", cli.ExitOK, "template runs on {third}")
		},
	})
}

func TestMigrationCommands(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"take several VMs": func(l lifecycle) {
			onMaster := fmt.Sprint("vm", l.Master().N())
			l.says("haven vm migrate {vm} vn1 {third}", cli.ExitFailed, "no VM was asked", `did you mean "vm1"`)
			wantMigrations(l.Cluster, 0)
			l.says("haven vm migrate {vm} {other} "+onMaster+" {third} --wait", cli.ExitRefused,
				"{vm} runs on {third}", onMaster+" runs on {third}", "{other} is already on {third}", "could not migrate 1 of 3 VMs: {other}")
			l.says("haven vms --host {third}", cli.ExitOK, "vm1 running", "vm2 running", "vm3 running")
			l.says("haven vms --host {host}", cli.ExitOK, "!vm[123]")
			l.says("haven vms --host {third}x", cli.ExitFailed, `did you mean "{third}"`)
			l.says("haven vm migrate {vm} {other} --wait", cli.ExitOK, "{vm} runs on", "{other} runs on", "!runs on {third}")
		},
		"tell a VM from a host of the same name": func(l lifecycle) {
			if _, err := l.h.Machine.UserStart(world.XML(sim.VMID(7), string(l.third.ID), 64)); err != nil {
				l.Broken("start: %v", err)
			}
			l.Sleep(10 * time.Second)
			l.says("haven vm migrate {vm} {third} --wait", cli.ExitOK, "is taken as the host", "{vm} runs on {third}")
			l.says("haven vm shutdown {vm} {third} --wait", cli.ExitOK)
			l.says("haven vm start {vm} {third} --wait", cli.ExitOK, "is taken as the VM", "{third} runs on {host}")
		},
		"give the one reason, with names": func(l lifecycle) {
			l.keepApart()
			byUUID := "haven vm migrate " + string(l.vm()) + " {third}"
			l.says(byUUID, cli.ExitRefused, `cannot migrate {vm}: {third}: runs another VM of anti-affinity group dc\. Nothing`, "--when-possible")
			cause := l.refusal("/v1/vms/{vm}/migrate", client.Act{To: l.third.ID}, http.StatusConflict)
			if cause.Text != l.onThird("{third}: runs another VM of anti-affinity group dc") || !slices.Equal(cause.Fields, []string{"when_possible"}) {
				l.Broken("the cause is %+v", cause)
			}
			l.says("haven maintenance on {third} --reason fans", cli.ExitOK)
			l.says(byUUID, cli.ExitRefused, "cannot migrate {vm}: {third}: it was put into maintenance", "!allowed hosts")
		},
		"show and cancel one that waits": func(l lifecycle) {
			l.says("haven maintenance on {third} --reason fans", cli.ExitOK)
			l.says("haven vm migrate {vm} {third} --when-possible", cli.ExitOK)
			l.Sleep(10 * time.Second)
			const waits = "waits to migrate to {third}, as .* asked: .*{third}: it was put into maintenance.* haven vm migrate {vm} --cancel"
			l.says("haven vms", cli.ExitOK, waits)
			l.says("haven vms {vm}", cli.ExitOK, waits)
			l.expect("haven vm migrate {vm} --cancel", cli.ExitOK, "The migration of {vm} is cancelled")
			l.expect("haven vms {vm}", cli.ExitOK, "!waits", "cancelled on {host}")
			l.expect("haven vm migrate {vm} --cancel", cli.ExitOK, "No migration of {vm} was requested")
			l.says("haven maintenance off {third}", cli.ExitOK)
			l.Sleep(20 * time.Second)
			wantMigrations(l.Cluster, 0)
		},
	})
}

func TestErrorsNameTheFieldsOfTheirRequest(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){"of each dialog": func(l lifecycle) {
		l.expect("haven vm set {vm} allowed_hosts={host}", cli.ExitOK)
		chat := map[string]string{"notify.webhook.0.name": "chat", "notify.webhook.0.format": "slack", "notify.webhook.0.url": "https://chat.example/hook"}
		for _, tt := range []struct {
			path    string
			request any
			status  int
			field   string
		}{
			{"/v1/disarm", client.Act{Reason: "   "}, http.StatusBadRequest, "reason"},
			{client.PathConfig, client.SettingsAct{Reason: "\u00a0 "}, http.StatusBadRequest, "reason"},
			{"/v1/hosts/{host}/maintenance", client.Act{VMs: "migrate"}, http.StatusConflict, "when_possible"},
			{"/v1/hosts/{host}/confirm-dead", client.Act{By: "maria"}, http.StatusConflict, "force"},
			{client.PathRoll, client.RollRequest{Force: true, Reboot: true, Hosts: []haven.HostID{l.h.ID}}, http.StatusConflict, "stop"},
			{client.PathConfig, client.SettingsAct{Set: chat}, http.StatusBadRequest, "notify.webhook.0.url_file"},
			{client.PathInvitations, client.InviteAct{Host: "new", BMCUser: "admin"}, http.StatusBadRequest, "bmc"},
			{client.PathInvitations, client.InviteAct{Host: "new"}, http.StatusBadRequest, "bmc"},
		} {
			if cause := l.refusal(tt.path, tt.request, tt.status); !slices.Contains(cause.Fields, tt.field) {
				l.Broken("%s: the cause %+v lacks the field %s", tt.path, cause, tt.field)
			}
		}
	}})
}

func TestOutputHasNoRepeats(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"vm set prints what changed": func(l lifecycle) {
			l.expect("haven vm set {vm} priority=high", cli.ExitOK, "priority high ledger medium", "!io_error")
			l.expect("haven vm set {vm} priority=high", cli.ExitOK, "No field has changed")
			l.expect("haven vm unset {vm} priority", cli.ExitOK, "priority medium default high")
		},
		"a change of protection lists no priority": func(l lifecycle) {
			l.expect("haven vm unprotect {vm}", cli.ExitOK, "Protected no", "!priority")
			l.Sleep(10 * time.Second)
			l.expect("haven vm protect {vm}", cli.ExitOK, "The choice is saved", "!priority")
		},
		"the quorum warning is listed once": func(l lifecycle) {
			l.h.PowerOff(false)
			l.Recovered(2*time.Minute, l.h.N())
			l.Sleep(10 * time.Second)
			if out := l.expect("haven vms", cli.ExitOK, "Failover is not ready for vm1, vm2, vm3"); strings.Count(out, "quorum") != 1 {
				l.Broken("want the warning once")
			}
		},
	})
}

func TestRebalanceEvensOutNineOneAndNone(t *testing.T) {
	for _, mode := range []string{"suggest", "auto"} {
		t.Run(mode, func(t *testing.T) {
			atDesk(t, func(s *sim.Scenario) {
				s.VMs, s.Config = 2, withMigrationKeys("failback_delay: 10s, rebalance: "+mode)
			}, func(d *desk) {
				for n := 3; n <= 10; n++ {
					d.UserStart(d.At(1), n)
				}
				d.poll("a proposal", time.Minute, func() bool { return len(rebalanceOf(d.Cluster).Moves) == 5 })
				if mode == "suggest" {
					d.expect("haven rebalance", cli.ExitOK, "5 live migrations would spread the VMs more evenly", "because VMs have")
					d.expect("haven rebalance --apply --wait", cli.ExitOK, "finished after 5 migrations")
				}
				d.Until("the migrations", 5*time.Minute, func() bool { return migrationsBegun(d.Cluster) == 5 })
				d.Sleep(100 * time.Second)
				d.expect("haven rebalance", cli.ExitOK, "No migration is needed")
				wantMigrations(d.Cluster, 5)
				for n, want := range []int{4, 3, 3} {
					if got := len(d.At(n + 1).Machine.Present()); got != want {
						d.Broken("host %d runs %d VMs, want %d", n+1, got, want)
					}
				}
			})
		})
	}
}

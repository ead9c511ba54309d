package join_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestHostIsLeftOutOfTheWatchdogOnlyIfTheSettingsAllowIt(t *testing.T) {
	settings := strings.NewReplacer(
		"fence_without_store: true", "heartbeat: {stores: [{name: a, type: dir, path: /mnt/a}]}",
		"  action: off", "  action: off\n  poison_pill: true\n  watchdog: {device: auto, check_on_join: true}",
		"10.0.0.1, fencing: {", `10.0.0.1, fencing: {poison_pill: false, watchdog: {device: ""}, `,
	).Replace(seed)
	withClusterSettings(t, settings, true, func(s *testCluster) {
		h2, leaveOut := s.host(2, clusterPassword), enroll.Applicant{NoWatchdog: true}
		_, err := s.redeem(h2, s.invite(h2, client.InviteAct{Set: map[string]string{"fencing.watchdog.device": "auto"}}), leaveOut)
		s.wantRefused("a host that was invited with a device", err, nil, "do not let h2 be left out")
		s.start(h2, must.Value(s.redeem(h2, s.invite(h2, client.InviteAct{}), leaveOut))(s.t))
		cfg := must.Value(config.Load(filepath.Join(h2.dir, "haven.yaml")))(s.t)
		if own := cfg.Hosts["h2"].Fencing; own.Watchdog.Device != "" || own.PoisonPill || cfg.Fencing.Watchdog.Device != "auto" {
			t.Errorf("h2 has %+v", own)
		}
	})
}

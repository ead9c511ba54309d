package operator

import (
	"testing"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
)

func TestOnlyFenceActionsAndWeakerProtectionAreAnnounced(t *testing.T) {
	setting := func(key, value string) auditDetails {
		return auditDetails{settings: []client.SettingChange{{Key: "migration.max_total", New: "2"}, {Key: key, New: value}}}
	}
	for _, tt := range []struct {
		path      string
		act       client.Act
		with      auditDetails
		announced bool
	}{
		{path: "/v1/vms/{vm}/start"},
		{path: "/v1/vms/{vm}/shutdown", act: client.Act{Force: true}},
		{path: "/v1/vms/{vm}/retry"},
		{path: "/v1/vms/{vm}/retry", act: client.Act{AcceptOldDisks: true}, announced: true},
		{path: "/v1/vms/{vm}/policy", with: auditDetails{Protect: "yes"}},
		{path: "/v1/vms/{vm}/policy", with: auditDetails{Protect: "no"}, announced: true},
		{path: "/v1/hosts/{host}/maintenance"},
		{path: "/v1/hosts/{host}/maintenance", act: client.Act{Force: true}, announced: true},
		{path: "/v1/config", with: setting("fencing.lease", "true")},
		{path: "/v1/config", with: setting("fencing.lease", "false"), announced: true},
		{path: "/v1/config/rollback", with: setting("fencing.watchdog.device", ""), announced: true},
		{path: "/v1/disarm", announced: true},
		{path: "/v1/arm", announced: true},
		{path: "/v1/hosts/{host}/confirm-dead", announced: true},
		{path: "/v1/hosts/{host}/fence/{action}", announced: true},
		{path: "/v1/hosts/{host}/fence/readmit", announced: true},
		{path: "/v1/raft/restore", announced: true},
		{path: "/v1/added/tomorrow", announced: true},
	} {
		want := notify.OnlyDetailed
		if tt.announced {
			want = notify.Everyone
		}
		if got := audienceOf("POST "+tt.path, tt.act, tt.with); got != want {
			t.Errorf("%s with %+v: audience %d, want %d", tt.path, tt.with, got, want)
		}
	}
}

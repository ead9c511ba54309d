package audit

import "testing"

func TestSentence(t *testing.T) {
	const uuid = "0a000000-0000-4000-8000-000000000001"
	for _, tt := range []struct {
		Entry
		want string
	}{
		{Entry{What: `POST /v1/tokens {"name":"ci","role":"admin","days":90}`}, `root created the API token "ci" (admin)`},
		{Entry{What: `POST /v1/tokens {"name":"ci","role":"admin"}`, Outcome: "refused"}, `root tried to create the API token "ci" (admin)`},
		{Entry{What: "POST /v1/tokens"}, "root created an API token"},
		{Entry{What: `POST /v1/tokens {"name":"cut sho`}, "root created an API token"},
		{Entry{What: "POST /v1/tokens/ci/revoke"}, `root revoked the API token "ci"`},
		{Entry{What: "POST /v1/hosts/h2/fence/off", Outcome: "begun", Force: true}, "root asked to power off h2, with --force"},
		{Entry{What: `POST /v1/hosts/h2/maintenance {"vms":"migrate"}`}, "root put h2 into maintenance, migrating its VMs"},
		{Entry{What: `POST /v1/hosts/h2/remove {"cancel":true}`}, "root cancelled the removal of h2"},
		{Entry{What: "POST /v1/raft/servers/h2/remove"}, "root removed h2 from the voters"},
		{Entry{What: "POST /v1/vms/" + uuid + `/migrate {"to":"h1"}`}, "root requested the migration of web to h1"},
		{Entry{What: "POST /v1/vms/my%20db/start"}, "root started my db"},
		{Entry{What: "POST /v1/vms/a%1Bb/start"}, "root started a%1Bb"},
		{
			Entry{What: `POST /v1/vms/db/policy {"clear":["groups"],"set":{"priority":"high","allowed_hosts":["h1","h2"],"restarts_in_place":2}}`},
			"root changed the policy of db (allowed_hosts=h1,h2, priority=high, restarts_in_place=2, groups reset)",
		},
		{
			Entry{What: `POST /v1/vms/db/policy {"set":{"groups":[{"name":"web","rule":"keep-apart","strength":"strict"}],"start_after":[{"vm":"nfs","ready":"running"}]}}`},
			"root changed the policy of db (groups=web/keep-apart/strict, start_after=nfs/running)",
		},
		{Entry{What: `POST /v1/vms/db/policy {"protect":"no"}`}, "root stopped protecting db"},
		{Entry{What: `POST /v1/config/rollback {"change":"to version 3"}`}, "root rolled back the settings to version 3"},
		{Entry{What: `POST /v1/invitations {"change":"invite h4"}`}, "root created a join token for h4"},
		{Entry{What: `GET /v1/drill {"name":"h2"}`}, "root ran a drill of h2"},
		{Entry{Action: "confirm", Host: "h2"}, "root confirmed that h2 is off"},
		{Entry{Action: "release", Host: "h2"}, "root allowed h2 to run VMs again"},
		{Entry{Action: "on", Host: "h2"}, "root powered on h2"},
		{Entry{Action: "cap-reset"}, "root reset the power-off limit"},
		{Entry{Migration: Migration{Failback, "web", "h1", "h2"}}, "Haven migrated web back from h1 to h2"},
		{Entry{By: "rebalance of copy of web", What: "migrate from h1 to h2"}, "Haven migrated copy of web from h1 to h2 in a rebalance"},
		{Entry{By: "network_lost policy of web", What: "migrate from h1 to h2"}, "Haven migrated web from h1 to h2"},
		{Entry{By: "failback of web", What: "migrate from h1 to h2", Outcome: "failed"}, "Haven tried to migrate web back from h1 to h2"},
		{Entry{What: "POST /v1/of/a/newer/version"}, "root requested POST /v1/of/a/newer/version"},
	} {
		if tt.By == "" {
			tt.By = "root (local)"
		}
		tt.VMName = func(id string) string { return map[string]string{uuid: "web"}[id] }
		if got := Sentence(tt.Entry); got != tt.want {
			t.Errorf("%+v:\n got %s\nwant %s", tt.Entry, got, tt.want)
		}
	}
}

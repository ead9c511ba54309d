//go:build openstack

package platforms

import (
	"testing"

	"github.com/haven-ha/haven/test/openstack"
)

func TestRealNova(t *testing.T) {
	cloud := openstack.Start(t)
	for _, host := range []string{"c1", "c2", "c3"} {
		cloud.StartCompute(host)
	}
	var found struct {
		Projects, Roles, Users []struct{ ID string }
		User                   struct{ ID string }
		Credential             struct{ ID string } `json:"application_credential"`
	}
	const keystone = openstack.Keystone
	for _, query := range []string{"/projects?name=admin", "/roles?name=member", "/users?name=admin"} {
		cloud.Call("GET", keystone+query, "", &found)
	}
	cloud.Call("POST", keystone+"/users", `{"user": {"name": "member", "password": "secret", "domain_id": "default"}}`, &found)
	cloud.Call("PUT", keystone+"/projects/"+found.Projects[0].ID+"/users/"+found.User.ID+"/roles/"+found.Roles[0].ID, "", nil)
	cloud.Call("POST", keystone+"/users/"+found.Users[0].ID+"/application_credentials",
		`{"application_credential": {"name": "haven", "secret": "app secret"}}`, &found)
	cloud.AwaitComputes()
	testNova(t, novaSite{Admin: cloud.Admin, dial: cloud.Dial, off: cloud.KillCompute, on: cloud.RestartCompute, credential: found.Credential.ID})
}

//go:build openstack

package platforms

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/real/openstack"
)

func TestRealNova(t *testing.T) {
	cloud := openstack.Start(t)
	for _, host := range []string{"c1", "c2", "c3"} {
		cloud.StartCompute(host)
	}
	var found struct {
		Users      []struct{ ID string }
		Credential struct{ ID string } `json:"application_credential"`
	}
	const keystone = openstack.Keystone
	cloud.AddUser("member", "member")
	cloud.Call("GET", keystone+"/users?name=admin", "", &found)
	cloud.Call("POST", keystone+"/users/"+found.Users[0].ID+"/application_credentials",
		`{"application_credential": {"name": "haven", "secret": "app secret"}}`, &found)
	cloud.AwaitComputes()
	n := novaSite{
		Admin: cloud.Admin, dial: cloud.Dial, off: cloud.Kill, on: cloud.Restart, freeze: cloud.Freeze, credential: found.Credential.ID,
		bootVolume: func(name, host string) string { return cloud.BootVolume(name, host, cloud.Volume("{}")) },
	}
	testRealTPMs(t, cloud, n.asAdmin(t))
	testNova(t, n)
}

func testRealTPMs(t *testing.T, cloud *openstack.Cloud, s subject) {
	var found struct {
		Providers []struct{ UUID string } `json:"resource_providers"`
	}
	var provider struct {
		Traits     []string `json:"traits"`
		Generation int      `json:"resource_provider_generation"`
	}
	volume := cloud.Volume(`{"hw_tpm_version": "2.0"}`)
	var url string
	openstack.Until(t, "the traits of c3", func() bool {
		if cloud.Call("GET", openstack.Placement+"/resource_providers?name=c3", "", &found); len(found.Providers) > 0 {
			url = openstack.Placement + "/resource_providers/" + found.Providers[0].UUID + "/traits"
			cloud.Call("GET", url, "", &provider)
		}
		return len(provider.Traits) > 0
	})
	provider.Traits = append(provider.Traits, "COMPUTE_SECURITY_TPM_2_0", "COMPUTE_SECURITY_TPM_TIS") // Nova's fake driver has none.
	body, err := json.Marshal(provider)
	must.NoError(t, err)
	cloud.Call("PUT", url, string(body), nil)
	cloud.BootImage("image", "c3", openstack.TPMImage)
	cloud.BootVolume("volume", "c3", volume)
	if g := s.guests(t, "c3"); !strings.Contains(g["image"].Skip, "vTPM") || !strings.Contains(g["volume"].Skip, "vTPM") || g["volume"].ImageDisk {
		t.Errorf("listed as %+v", g)
	}
}

package nova

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"gopkg.in/yaml.v2"

	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// The types of services in Keystone's catalog.
const (
	computeService  = "compute"
	networkService  = "network"
	volumeService   = "block-storage"
	masakariService = "instance-ha"
)

// apiVersions returns the path of each service's API.
func apiVersions() map[string]string {
	return map[string]string{computeService: "/v2.1", networkService: "/v2.0", volumeService: "/v3", masakariService: "/v1"}
}

// override is what clouds.yaml sets for one service. gophercloud drops these keys.
type override struct{ url, iface, region string }

// readOverrides reads keys such as compute_endpoint_override. A later file takes precedence.
func readOverrides(cloud string, files ...[]byte) (map[string]override, error) {
	keys := map[string]string{}
	for _, content := range files {
		var file struct{ Clouds map[string]map[string]any }
		_ = yaml.Unmarshal(content, &file) // readEntries reports mistakes
		for key, value := range file.Clouds[cloud] {
			if value != nil {
				keys[strings.ReplaceAll(key, "-", "_")] = fmt.Sprint(value)
			}
		}
	}
	all := map[string]override{}
	for service := range apiVersions() {
		prefix := strings.ReplaceAll(service, "-", "_")
		o := override{
			url:   cmp.Or(keys[prefix+"_endpoint_override"], keys[prefix+"_endpoint"]),
			iface: strings.TrimSuffix(keys[prefix+"_interface"], "URL"), region: keys[prefix+"_region_name"],
		}
		if err := rest.CheckURL(o.urlFor("project")); o.url != "" && err != nil {
			return nil, fmt.Errorf("%s_endpoint_override: %w", prefix, err)
		}
		all[service] = o
	}
	return all, nil
}

func (o override) urlFor(project string) string {
	return strings.ReplaceAll(o.url, "%(project_id)s", project)
}

// endpoint returns a service's URL, and adds the version to one that has none.
func (c *Client) endpoint(reply tokenReply, service string) (url string, err error) {
	if url = c.account.overrides[service].urlFor(reply.Token.Project.ID); url == "" {
		if url, err = c.catalogURL(reply, service); err != nil {
			return "", err
		}
	}
	url = strings.TrimRight(url, "/")
	if !regexp.MustCompile(`[^/]/v\d[\d.]*(/|$)`).MatchString(url) {
		url += apiVersions()[service]
	}
	return url, nil
}

func (c *Client) catalogURL(reply tokenReply, service string) (string, error) {
	o, general := c.account.overrides[service], c.account.endpoint
	iface, wantRegion := cmp.Or(o.iface, string(general.Availability)), cmp.Or(o.region, general.Region)
	var url, region string
	for _, entry := range reply.Token.Catalog {
		if entry.Type == "volumev3" { // Cinder's older name
			entry.Type = volumeService
		}
		for _, e := range entry.Endpoints {
			if entry.Type != service || e.Interface != iface || (wantRegion != "" && e.Region != wantRegion) {
				continue
			}
			if url != "" && e.Region != region {
				return "", fmt.Errorf("the catalog has a %s service in several regions: set region_name in clouds.yaml", service)
			}
			url, region = e.URL, e.Region
		}
	}
	if url == "" {
		return "", fmt.Errorf("the catalog has no %s service for interface %q and region_name %q", service, iface, wantRegion)
	}
	if err := rest.CheckURL(url); err != nil {
		return "", fmt.Errorf("the catalog's %s endpoint: %w", service, err)
	}
	return url, nil
}

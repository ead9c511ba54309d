package config

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// Values of platform.guests and platform.image_disks.
const (
	GuestsAll       = "all"
	GuestsHAEnabled = "ha_enabled"

	ImageDisksLeave   = "leave"
	ImageDisksShared  = "shared"
	ImageDisksRebuild = "rebuild"
)

// noPlatformName is the platform_name of a host that the cloud manager does not have.
const noPlatformName = "none"

// Platform configures the cloud manager that recovers its own guests once a host is confirmed off.
type Platform struct {
	Type haven.Manager // empty if there is none

	CloudsFile, Cloud                      string // for Nova
	URL, APIKeyFile, SecretKeyFile, CAFile string // for CloudStack

	Guests         string
	ImageDisks     string
	Priority       haven.Priority
	Parallel       int
	RestartCrashed bool
	Timeout        time.Duration
}

func defaultPlatform() Platform {
	return Platform{
		Guests: GuestsAll, ImageDisks: ImageDisksLeave, Priority: haven.DefaultPriority, Parallel: 4, RestartCrashed: true, Timeout: 30 * time.Second,
	}
}

// PlatformName returns the cloud manager's name for a host, or "" if no manager has the host.
func (c *Config) PlatformName(id haven.HostID) string {
	h, ok := c.Hosts[id]
	if c.Platform.Type == "" || !ok || h.Role == haven.RoleWitness || h.PlatformName == noPlatformName {
		return ""
	}
	return cmp.Or(h.PlatformName, string(id))
}

func (c *Config) platformKey() field {
	p := &c.Platform
	const doc = "A cloud manager that owns guests on these hosts. Once a host is confirmed off, the master asks it to recover them. See docs/recipes/openstack.md and docs/recipes/cloudstack.md."
	return section("platform", doc, []field{
		enum("type", &p.Type, []haven.Manager{haven.ManagerNova, haven.ManagerCloudStack}, nil, "The cloud manager. Without it, Haven leaves the guests of cloud managers alone."),
		secretFile("clouds_file", &p.CloudsFile, "For nova: the clouds.yaml with the credentials of an administrator. A secure.yaml beside it is read too. Every host needs the file, unless it is written as one line of JSON and kept as secret:NAME."),
		line("cloud", &p.Cloud, "For nova: the entry in clouds_file. It may be left out if there is only one."),
		publicURL("url", &p.URL, "For cloudstack: the API's URL, which usually ends in /client/api."),
		secretFile("api_key_file", &p.APIKeyFile, "For cloudstack: file with the API key of a root administrator."),
		secretFile("secret_key_file", &p.SecretKeyFile, "For cloudstack: file with that account's secret key."),
		file("ca_file", &p.CAFile, "For cloudstack: CA certificates for the server. The default is the system's."),
		enum("guests", &p.Guests, []string{GuestsAll, GuestsHAEnabled}, nil, "Which guests are recovered. all: every guest, except Nova servers with the metadata HA_Enabled=False. ha_enabled: only those that have HA enabled, and system VMs."),
		enum("image_disks", &p.ImageDisks, []string{ImageDisksLeave, ImageDisksShared, ImageDisksRebuild}, nil, "For nova: what happens to a server that boots from an image. leave: it stays on the failed host. shared: it is evacuated, because all hosts share the instances directory or Ceph. rebuild: it is evacuated even though its disk may be recreated from the image, which loses its data."),
		enum("priority", &p.Priority, haven.Priorities(), nil, "Priority of a guest without the metadata haven:priority. Guests with the priority off are not recovered."),
		integer("parallel", &p.Parallel, 1, 64, "Number of guests that the cloud manager is asked to recover at the same time."),
		boolean("restart_crashed", &p.RestartCrashed, "Ask the cloud manager to restart a guest that crashed on a healthy host, at most three times in an hour."),
		duration("timeout", &p.Timeout, time.Second, 5*time.Minute, "Time limit of one call. A recovery call without a reply is repeated only if the cloud manager shows no trace of it after twice this time."),
	})
}

func platformNameKey(h *Host) field {
	return line("platform_name", &h.PlatformName, "This host's name in the cloud manager, or none if the cloud manager does not have it. The default is its name here.")
}

func (p *Platform) files(add func(path string, kind fileKind, keys ...string)) {
	add(p.CloudsFile, privateKey, "platform.clouds_file")
	add(p.APIKeyFile, secretLine, "platform.api_key_file")
	add(p.SecretKeyFile, secretLine, "platform.secret_key_file")
	add(p.CAFile, caBundle, "platform.ca_file")
}

func (k *checker) platform() {
	p := k.c.Platform
	if p.Type == "" {
		if p != defaultPlatform() && !k.isSet("platform.type") {
			k.reject("is missing", "set it to nova or cloudstack", "platform.type", "platform")
		}
		return
	}
	for _, key := range []struct {
		name, value string
		of          haven.Manager
		needed      bool
	}{
		{"clouds_file", p.CloudsFile, haven.ManagerNova, true},
		{"cloud", p.Cloud, haven.ManagerNova, false},
		{"url", p.URL, haven.ManagerCloudStack, true},
		{"api_key_file", p.APIKeyFile, haven.ManagerCloudStack, true},
		{"secret_key_file", p.SecretKeyFile, haven.ManagerCloudStack, true},
		{"ca_file", p.CAFile, haven.ManagerCloudStack, false},
	} {
		switch path := "platform." + key.name; {
		case key.of != p.Type && key.value != "":
			k.reject(fmt.Sprintf("is for %s, but platform.type is %s", key.of, p.Type), "remove it", path)
		case key.of == p.Type && key.needed && key.value == "" && !k.isSet(path):
			k.reject("is missing", fmt.Sprintf("add it; %s needs it", p.Type), path, "platform")
		}
	}
	if strings.HasPrefix(p.URL, "http:") {
		k.warn("signed requests are sent unencrypted", "use https if the server supports it", "platform.url")
	}
	k.platformNames()
}

// platformNames refuses two hosts with one name: the death of one would evacuate the other.
func (k *checker) platformNames() {
	owner := map[string]haven.HostID{}
	for _, id := range k.c.HostIDs() {
		name := strings.ToLower(k.c.PlatformName(id))
		if other, used := owner[name]; used && name != "" {
			k.reject(fmt.Sprintf("hosts %s and %s have the same name in the cloud manager, %q", other, id, name), "give each host its own platform_name",
				fmt.Sprintf("hosts.%s.platform_name", id), fmt.Sprintf("hosts.%s.platform_name", other))
		}
		owner[name] = id
	}
}

// LoadPlatformFile reads a multi-line file that the platform section names. If private is set, it
// refuses a file that other users can access.
func LoadPlatformFile(path string, private bool) ([]byte, error) {
	f, mode, err := openRegular(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // opened for reading
	if loose := looseMode(path, mode); loose != "" && private {
		return nil, fmt.Errorf("%w: %s; run: chmod 600 %s", ErrSecret, loose, path)
	}
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err == nil && len(data) > maxFile {
		err = fmt.Errorf("%s is larger than %d bytes", path, maxFile)
	}
	return data, err
}

package nova

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/config/clouds"
	"gopkg.in/yaml.v2"

	"github.com/haven-ha/haven/internal/sys/fileform"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// account is one entry of clouds.yaml.
type account struct {
	tokensURL string
	login     []byte // the request's body
	secret    string // the password or application credential's secret
	endpoint  gophercloud.EndpointOpts
	overrides map[string]override // by service type
	tls       *tls.Config
}

func readAccount(cfg Config) (account, error) {
	var err error
	if cfg.Clouds, err = fileform.YAML(cfg.Clouds); err != nil {
		return account{}, fmt.Errorf("clouds.yaml is %w", err)
	}
	if cfg.Secure, err = fileform.YAML(cfg.Secure); err != nil {
		return account{}, fmt.Errorf("secure.yaml is %w", err)
	}
	entries, err := readEntries("clouds.yaml", cfg.Clouds)
	if err != nil {
		return account{}, err
	}
	secure, err := readEntries("secure.yaml", cfg.Secure)
	if err != nil {
		return account{}, err
	}
	names := slices.Sorted(maps.Keys(entries))
	name := cfg.Cloud
	switch {
	case len(names) == 0:
		return account{}, errors.New(`clouds.yaml has no entry under "clouds"`)
	case name == "" && len(names) > 1:
		return account{}, fmt.Errorf("clouds.yaml has several clouds; choose one of %s", strings.Join(names, ", "))
	case name == "":
		name = names[0]
	case !slices.Contains(names, name):
		return account{}, fmt.Errorf("clouds.yaml has no cloud %q; it has %s", name, strings.Join(names, ", "))
	}
	options := []clouds.ParseOption{clouds.WithCloudName(name), clouds.WithCloudsYAML(bytes.NewReader(cfg.Clouds))}
	if len(secure) > 0 {
		options = append(options, clouds.WithSecureYAML(bytes.NewReader(cfg.Secure)))
	}
	info := cmp.Or(entries[name].AuthInfo, secure[name].AuthInfo)
	if info == nil { // gophercloud would panic
		return account{}, fmt.Errorf(`cloud %q in clouds.yaml has no "auth" section`, name)
	}
	a, err := parseAccount(options, info.DefaultDomain)
	if err == nil {
		a.overrides, err = readOverrides(name, cfg.Clouds, cfg.Secure)
	}
	if err != nil {
		return account{}, fmt.Errorf("cloud %q in clouds.yaml: %w", name, err)
	}
	return a, nil
}

// readEntries parses the clouds of a YAML file. Its error gives only the line number, because
// the parser's messages quote values, which may be secrets.
func readEntries(file string, content []byte) (map[string]clouds.Cloud, error) {
	var all clouds.Clouds
	if err := yaml.Unmarshal(content, &all); err != nil {
		if line := regexp.MustCompile(`line \d+`).FindString(err.Error()); line != "" {
			file += ", " + line
		}
		return nil, fmt.Errorf("%s: invalid YAML, or a value of the wrong type", file)
	}
	return all.Clouds, nil
}

func parseAccount(options []clouds.ParseOption, defaultDomain string) (account, error) {
	auth, endpoint, conf, err := clouds.Parse(options...)
	if err != nil {
		return account{}, err
	}
	if err := rest.CheckURL(auth.IdentityEndpoint); err != nil {
		return account{}, fmt.Errorf("auth_url: %w", err)
	}
	a := account{secret: cmp.Or(auth.ApplicationCredentialSecret, auth.Password), endpoint: endpoint, tls: conf}
	if a.secret == "" {
		return account{}, errors.New("it has neither password nor application_credential_secret, there or in secure.yaml")
	}
	if err := normalize(&auth, defaultDomain); err != nil {
		return account{}, err
	}
	scope, err := auth.ToTokenV3ScopeMap()
	if err != nil {
		return account{}, err
	}
	body, err := auth.ToTokenV3CreateMap(scope)
	if err != nil {
		return account{}, err
	}
	a.tokensURL = strings.TrimSuffix(strings.TrimRight(auth.IdentityEndpoint, "/"), "/v3") + "/v3/auth/tokens"
	a.login, err = json.Marshal(body)
	return a, err
}

// normalize accepts what the openstack command accepts and gophercloud does not, such as an
// ID beside a name, and reports missing keys by their names in the file.
func normalize(auth *gophercloud.AuthOptions, defaultDomain string) error {
	domain := func(id, name *string) bool {
		if *id != "" {
			*name = ""
		} else if *name == "" {
			*id = defaultDomain
		}
		return *id != "" || *name != ""
	}
	credential := auth.ApplicationCredentialSecret != ""
	auth.TokenID = ""
	if credential {
		auth.Password = ""
	} else {
		auth.ApplicationCredentialID, auth.ApplicationCredentialName = "", ""
	}
	switch {
	case auth.ApplicationCredentialID != "":
	case credential && auth.ApplicationCredentialName == "":
		return errors.New("application_credential_id is missing")
	case auth.UserID != "":
		auth.Username, auth.DomainID, auth.DomainName = "", "", ""
	case auth.Username == "":
		return errors.New("username is missing")
	case !domain(&auth.DomainID, &auth.DomainName):
		return errors.New("user_domain_name is missing")
	}
	switch scope := auth.Scope; {
	case credential: // it is bound to its project
	case scope == nil:
		return errors.New("project_name or project_id is missing")
	case scope.ProjectName != "" && !domain(&scope.DomainID, &scope.DomainName):
		return errors.New("project_domain_name is missing")
	}
	return nil
}

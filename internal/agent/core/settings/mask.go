package settings

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
)

// masked applies mask to an answer unless the caller is an admin. A request that another agent has forwarded
// gets the full answer: only that agent knows the original caller's role, and it masks the answer itself.
func masked[T any](c *api.Call, answer any, mask func(T) T) (any, error) {
	if c.From != "" || c.Role.Includes(pki.RoleAdmin) {
		return answer, nil
	}
	data, err := json.Marshal(answer)
	if err != nil {
		return nil, err
	}
	var v T
	if err := json.Unmarshal(data, &v); err != nil {
		return nil, fmt.Errorf("read the master's answer: %w", err)
	}
	return mask(v), nil
}

func maskView(v client.Settings) client.Settings {
	for key, value := range v.Values {
		v.Values[key] = config.Mask(key, value)
	}
	for i, s := range v.Effective {
		v.Effective[i].Value, v.Effective[i].Inherited = config.Mask(s.Key, s.Value), config.Mask(s.Key, s.Inherited)
	}
	return v
}

func maskHistory(all []client.SettingsRevision) []client.SettingsRevision {
	for _, r := range all {
		for i, c := range r.Changes {
			r.Changes[i].Old, r.Changes[i].New = config.Mask(c.Key, c.Old), config.Mask(c.Key, c.New)
		}
	}
	return all
}

// maskedKeys returns the keys whose values only an admin may read.
func maskedKeys(s config.Settings) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(key string) bool { return config.Mask(key, s[key]) == s[key] })
}

// checkUnmasked refuses values that were copied from a masked answer.
func checkUnmasked(changes []client.SettingChange) error {
	for _, c := range changes {
		if strings.Contains(c.New, config.Masked) && config.IsMasked(c.Key) {
			return api.BadRequest(fmt.Errorf("%s: %s masks a value that only an admin can read; export the settings as an admin", c.Key, config.Masked))
		}
	}
	return nil
}

package redfish

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/haven-ha/haven/fencing"
)

const (
	accountsPath = root + "/AccountService/Accounts"
	// accountsMax bounds the search for the driver's account. BMCs have about 16 accounts.
	accountsMax = 32
	// powerPrivilege is the privilege that the Redfish privilege registry requires for
	// ComputerSystem.Reset.
	powerPrivilege = "ConfigureComponents"
)

// account holds the relevant fields of a ManagerAccount.
type account struct {
	UserName string `json:"UserName"`
	Links    struct {
		Role link `json:"Role"`
	} `json:"Links"`
}

// role holds the relevant fields of a Role.
type role struct {
	ID       string   `json:"Id"`
	Assigned []string `json:"AssignedPrivileges"`
	OEM      []string `json:"OemPrivileges"`
}

// lacksPowerControl reports whether the role certainly cannot switch power. It returns
// false for a role with OEM privileges, because one of them may grant that.
func (r role) lacksPowerControl() bool {
	return slices.Contains(r.Assigned, "Login") && !slices.Contains(r.Assigned, powerPrivilege) && len(r.OEM) == 0
}

// Examine checks whether the account may switch power, which a power reading does
// not show. It reads the account's role and changes nothing. The check passes if
// the BMC does not expose the account or its role.
func (d *Driver) Examine(ctx context.Context) error {
	return d.withSession(ctx, "read the account's role", func(ctx context.Context, s *session) error {
		r, ok, err := d.ownRole(ctx, s)
		if err != nil || !ok || !r.lacksPowerControl() {
			return err
		}
		return fmt.Errorf("%w: role %.40q lacks %s", fencing.ErrPrivilege, r.ID, powerPrivilege)
	})
}

// ownRole returns the role of the driver's account, if the BMC exposes it.
func (d *Driver) ownRole(ctx context.Context, s *session) (r role, ok bool, err error) {
	all, err := s.accounts(ctx)
	if err != nil {
		return r, false, err
	}
	for _, m := range all.Members[:min(len(all.Members), accountsMax)] {
		var a account
		if shown, err := s.getOptional(ctx, m.ID, &a); err != nil {
			return r, false, err
		} else if !shown || a.UserName != d.cfg.Username {
			continue
		}
		ok, err = s.getOptional(ctx, a.Links.Role.ID, &r)
		return r, ok, err
	}
	return r, false, nil
}

// accounts lists the accounts that the BMC shows to us.
func (s *session) accounts(ctx context.Context) (all collection, err error) {
	if shown, err := s.getOptional(ctx, accountsPath, &all); err != nil || shown {
		return all, err
	}
	var service struct {
		Accounts link `json:"Accounts"`
	}
	if _, err = s.getOptional(ctx, s.serviceRoot(ctx).AccountService.ID, &service); err == nil {
		_, err = s.getOptional(ctx, service.Accounts.ID, &all)
	}
	return all, err
}

// getOptional reads a resource and reports whether it was available. Most BMCs show an
// account only to its own user, and some have no account service.
func (s *session) getOptional(ctx context.Context, path string, into any) (bool, error) {
	path, err := localPath(path)
	if err != nil {
		return false, nil
	}
	res, err := s.request(ctx, request{method: "GET", path: path})
	switch {
	case err == nil:
		return res.decode(into) == nil, nil
	case errors.Is(err, fencing.ErrUnreachable), ctx.Err() != nil:
		return false, err
	}
	return false, nil
}

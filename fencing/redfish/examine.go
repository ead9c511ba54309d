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
	// accountsMax is how many accounts are looked at for our own. Boards have 16 or so.
	accountsMax = 32
	// mayPower is the privilege that the standard's privilege registry wants for
	// ComputerSystem.Reset.
	mayPower = "ConfigureComponents"
)

// account is what is needed of a ManagerAccount.
type account struct {
	UserName string `json:"UserName"`
	Links    struct {
		Role link `json:"Role"`
	} `json:"Links"`
}

// role is what is needed of a Role.
type role struct {
	ID       string   `json:"Id"`
	Assigned []string `json:"AssignedPrivileges"`
	OEM      []string `json:"OemPrivileges"`
}

// weak says whether the role surely does not allow to switch power. One with
// privileges of the maker's own may allow it by one of them.
func (r role) weak() bool {
	return slices.Contains(r.Assigned, "Login") && !slices.Contains(r.Assigned, mayPower) && len(r.OEM) == 0
}

// Examine finds out whether our account may switch power: every account may read
// the state. It looks at the account's role and changes nothing. A board that does
// not show the account or its role says nothing against it.
func (d *Driver) Examine(ctx context.Context) error {
	return d.do(ctx, "read the account's role", func(ctx context.Context, s *session) error {
		r, ok, err := d.ownRole(ctx, s)
		if err != nil || !ok || !r.weak() {
			return err
		}
		return fmt.Errorf("%w: role %.40q lacks %s", fencing.ErrPrivilege, r.ID, mayPower)
	})
}

// ownRole finds our account, and its role.
func (d *Driver) ownRole(ctx context.Context, s *session) (r role, ok bool, err error) {
	all, err := s.accounts(ctx)
	if err != nil {
		return r, false, err
	}
	for _, m := range all.Members[:min(len(all.Members), accountsMax)] {
		var a account
		if shown, err := s.show(ctx, m.ID, &a); err != nil {
			return r, false, err
		} else if !shown || a.UserName != d.cfg.Username {
			continue
		}
		ok, err = s.show(ctx, a.Links.Role.ID, &r)
		return r, ok, err
	}
	return r, false, nil
}

// accounts lists the accounts that the BMC shows to us.
func (s *session) accounts(ctx context.Context) (all collection, err error) {
	if shown, err := s.show(ctx, accountsPath, &all); err != nil || shown {
		return all, err
	}
	var service struct {
		Accounts link `json:"Accounts"`
	}
	if _, err = s.show(ctx, s.serviceRoot(ctx).AccountService.ID, &service); err == nil {
		_, err = s.show(ctx, service.Accounts.ID, &all)
	}
	return all, err
}

// show reads a resource, if the board shows it to us. Most boards show an account
// to its own user only, and some have no accounts.
func (s *session) show(ctx context.Context, path string, into any) (bool, error) {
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

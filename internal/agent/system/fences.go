package system

import (
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/fencing/ipmi"
	"github.com/haven-ha/haven/fencing/redfish"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/pki"
)

// BuildFences makes the drivers of one host's devices; see power.Builder.
func (r Real) BuildFences(cfg *config.Config, secrets *config.Secrets, id haven.HostID) (all power.HostDevices, err error) {
	r.Config = cfg
	f := cfg.Hosts[id].Fencing
	build := func(names []string) (devices []power.Device) {
		for _, name := range names {
			dev, cause := r.fenceDevice(id, name, f.Devices[name], secrets)
			if cause != nil && err == nil {
				err = fmt.Errorf("fence device %s of host %s: %w", name, id, cause)
			}
			devices = append(devices, dev)
		}
		return devices
	}
	for _, names := range f.Levels {
		if len(names) > 0 {
			all.Levels = append(all.Levels, build(names))
		}
	}
	all.Storage = build(f.Storage)
	for i, name := range f.Storage {
		all.Storage[i].Verifies = f.Devices[name].StorageOnly()
	}
	return all, err
}

// Fences makes the drivers of all hosts' fencing levels.
func (r Real) Fences(secrets *config.Secrets) (map[haven.HostID][][]power.Device, error) {
	levels, _, err := power.Builder(r.BuildFences).All(r.Config, secrets)
	return levels, err
}

// StorageFences makes the drivers of all hosts' devices in fencing.storage.
func (r Real) StorageFences(secrets *config.Secrets) (map[haven.HostID][]power.Device, error) {
	_, storage, err := power.Builder(r.BuildFences).All(r.Config, secrets)
	return storage, err
}

func (r Real) fenceDevice(host haven.HostID, name string, d config.Device, secrets *config.Secrets) (power.Device, error) {
	if err := r.Config.AllowsDevice(d); err != nil {
		return refusedDevice(host, name, d, err), nil
	}
	password, kg := secrets.File(d.PasswordFile), secrets.File(d.KGFile)
	var dev power.Device
	var err error
	switch d.Driver {
	case "command":
		options := map[string]secretText{}
		for option, ref := range r.Config.SecretOptions(d.Command) {
			options[option] = secrets.File(ref).Text
		}
		if dev, err = r.programDevice(host, name, d, password.Text, options); err == nil && d.PasswordFile != "" {
			dev.Driver = rereadingCommand{dev.Driver, password}
		}
		return dev, err
	case "nfs":
		return r.nfsDevice(host, name, d, secrets.File(d.NFS.KeyFile).Text)
	case "ceph":
		return r.cephDevice(host, name, d)
	case "redfish":
		dev, err = redfishDevice(name, d, password.Text)
	default:
		dev, err = ipmiDevice(name, d, password.Text, kg)
	}
	if err == nil {
		files := []*config.SecretFile{password}
		if d.KGFile != "" {
			files = append(files, kg)
		}
		dev.Driver, dev.Chassis = rereadingDriver{dev.Driver, files}, true
	}
	return dev, err
}

// ipmiDevice returns the device for a BMC that speaks IPMI.
func ipmiDevice(name string, d config.Device, password func() (string, error), kg *config.SecretFile) (power.Device, error) {
	var suites []int
	for _, s := range d.CipherSuite.Suites() {
		suites = append(suites, int(s))
	}
	addr := netip.AddrPortFrom(d.Address, uint16(d.Port)).String()
	cfg := ipmi.Config{
		Net: netx.Real{}, Address: addr, Username: d.Username, Suites: suites, Timeout: min(d.Timeout, ipmi.SessionMax), Password: password,
		Administrator: d.Privilege == "administrator", Intel20: d.Workaround == "intel20", KeepSession: true,
	}
	if d.KGFile != "" {
		cfg.KG = func() ([]byte, error) { return bmcKey(kg) }
	}
	driver, err := ipmi.New(cfg)
	if err != nil {
		return power.Device{}, err
	}
	// The driver gives a slow BMC more time than d.Timeout, so Session allows for the driver's maximum.
	return power.Device{Name: name, Key: addr, Address: addr, Driver: driver, Sessions: driver, Session: ipmi.SessionMax + time.Second}, nil
}

// bmcKey reads a BMC's Kg key. Like BMCs and ipmitool, it accepts text, or hexadecimal digits after
// 0x.
func bmcKey(f *config.SecretFile) ([]byte, error) {
	text, err := f.Text()
	if err != nil {
		return nil, err
	}
	digits, isHex := strings.CutPrefix(text, "0x")
	if !isHex {
		return []byte(text), nil
	}
	key, err := hex.DecodeString(digits)
	if err != nil {
		return nil, errors.New("the key after 0x is not hexadecimal") // err is dropped because it quotes part of the key.
	}
	return key, nil
}

// secretText returns the current value of a secret.
type secretText = func() (string, error)

// programDevice returns a device that is driven by a fence agent or another command.
func (r Real) programDevice(host haven.HostID, name string, d config.Device, password secretText, options map[string]secretText) (power.Device, error) {
	c := d.Command
	cfg := command.Config{
		Launcher: r.FenceLauncher,
		Style:    command.Style(c.Style), Program: c.Program, Arguments: c.Arguments, Options: c.Options, SecretOptions: options,
		Words: map[command.Action]string{
			command.Off: c.Words.Off, command.On: c.Words.On, command.Blink: c.Words.Blink, command.BlinkOff: c.Words.BlinkOff,
			command.Status: c.Words.Status, command.Test: c.Words.Test,
		},
		ExitOn: c.ExitOn, ExitOff: c.ExitOff, Host: host, Username: d.Username, PasswordFile: d.PasswordFile, Timeout: c.RunTimeout,
		Storage: c.Proves == config.ProvesStorage, OffTimeout: c.OffCompletionTimeout(), SBD: c.IsSBD(),
	}
	cfg.Address = d.Target()
	if d.PasswordFile != "" {
		cfg.Password = password
	}
	driver, err := command.New(cfg)
	if err != nil {
		return power.Device{}, err
	}
	verified, err := r.verifyReservations(c, driver)
	if err != nil {
		return power.Device{}, err
	}
	return power.Device{
		Name: name, Key: string(host) + "/" + name, Address: driver.Target(), Driver: verified, Storage: cfg.Storage, Session: c.RunTimeout + 5*time.Second,
		Chassis: c.ReportsHostPower(), Completion: driver.Completion(), OnAtBoot: c.UnfencesAtBoot(),
	}, nil
}

// redfishDevice returns the device for a BMC that speaks Redfish. Its CA file is read for each
// session, so a new certificate needs no restart.
func redfishDevice(name string, d config.Device, password func() (string, error)) (power.Device, error) {
	cfg := redfish.Config{
		Net: netx.Real{}, Address: netip.AddrPortFrom(d.Address, uint16(d.Port)).String(), Username: d.Username, Password: password,
		System: d.Redfish.System, Name: d.Redfish.CertificateName, Pin: d.Redfish.Pin,
		Login: redfish.Login(d.Redfish.Session), Timeout: d.Timeout, KeepSession: true,
	}
	if file := d.Redfish.CAFile; file != "" {
		cfg.Roots = func() (*x509.CertPool, error) { return pki.Roots(file) }
	}
	driver, err := redfish.New(cfg)
	if err != nil {
		return power.Device{}, err
	}
	return power.Device{
		Name: name, Key: driver.Target(), Address: driver.Target(), Driver: driver, Sessions: driver, Session: d.Timeout + redfish.Goodbye + time.Second,
	}, nil
}

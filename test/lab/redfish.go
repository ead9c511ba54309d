package lab

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven/fencing/redfish/redfishtest"
)

const redfishPort = "443"

func (s *spec) redfishKeyFile(host string) string { return filepath.Join(s.bmcDir(host), "tls.key") }

// prepareRedfish writes the certificate of a BMC of kind [BMCRedfish], and its key.
func (s *spec) prepareRedfish(h HostInfo) error {
	c, err := redfishtest.NewCertificate(time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0), h.BMCAddress)
	if err != nil {
		return err
	}
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		return fmt.Errorf("encode the BMC's key: %w", err)
	}
	return errors.Join(
		os.WriteFile(h.BMCCertificateFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]}), 0o600),
		os.WriteFile(s.redfishKeyFile(h.Name), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
	)
}

// serveRedfish is a [BMCRedfish] until ctx ends.
func (s *spec) serveRedfish(ctx context.Context, h HostInfo) error {
	certificate, err := tls.LoadX509KeyPair(h.BMCCertificateFile, s.redfishKeyFile(h.Name))
	if err != nil {
		return fmt.Errorf("load the BMC's certificate: %w", err)
	}
	machine := bmcChassis{chassis{spec: s, host: h.Name}}
	service, err := redfishtest.Start(net.JoinHostPort(h.BMCAddress, redfishPort), redfishtest.Config{
		UUID: h.UUID, Certificate: &certificate,
		Accounts: []redfishtest.Account{
			{Name: h.BMCAdmin, Password: h.BMCAdminSecret, Role: redfishtest.Administrator},
			{Name: h.BMCUser, Password: h.BMCPassword, Role: redfishtest.Operator},
		},
		Power:      func() (bool, error) { return machine.Power(ctx) },
		OnPower:    func(on bool) error { return machine.SetPower(ctx, on) },
		OnIdentify: func() { _ = machine.Identify(ctx, 0) }, // It only logs.
		Sensors:    func() redfishtest.Sensors { return redfishSensors(s.temperature(h.Name)) },
	})
	if err != nil {
		return err
	}
	<-ctx.Done()
	return service.Close()
}

// redfishListens reports whether a [BMCRedfish] accepts connections.
func (s *spec) redfishListens(ctx context.Context, h HostInfo) bool {
	conn, err := dialIn(ctx, s.netnsPath(bmcNS(h.Name)), "tcp", net.JoinHostPort(h.BMCAddress, redfishPort))
	return err == nil && conn.Close() == nil
}

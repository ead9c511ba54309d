package system

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/cloudstack"
	"github.com/haven-ha/haven/vmrestart/nova"
)

// platformOpener returns the function that makes a cloud manager's client. Each call reads the
// credentials again.
func platformOpener(stack netx.Stack, secrets *config.Secrets) platform.Opener {
	return func(p config.Platform) (vmrestart.Platform, error) {
		if p.Type == haven.ManagerNova {
			return openNova(p, stack, secrets)
		}
		return openCloudStack(p, stack, secrets)
	}
}

func openNova(p config.Platform, stack netx.Stack, secrets *config.Secrets) (vmrestart.Platform, error) {
	cfg := nova.Config{Cloud: p.Cloud, Dial: stack.DialContext}
	var err error
	if _, named := config.SecretName(p.CloudsFile); named {
		var text string
		text, err = secrets.File(p.CloudsFile).Text()
		cfg.Clouds = []byte(text)
	} else if cfg.Clouds, err = config.LoadPlatformFile(p.CloudsFile, true); err == nil {
		cfg.Secure, err = config.LoadPlatformFile(filepath.Join(filepath.Dir(p.CloudsFile), "secure.yaml"), true)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read platform.clouds_file: %w", err)
	}
	client, err := nova.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.CloudsFile, err)
	}
	return client, nil
}

func openCloudStack(p config.Platform, stack netx.Stack, secrets *config.Secrets) (vmrestart.Platform, error) {
	cfg := cloudstack.Config{URL: p.URL, Dial: stack.DialContext}
	read := func(path string) (string, error) {
		f := secrets.File(path)
		_, _ = f.Reload() // If that fails, the old key stays in use.
		return f.Text()
	}
	var err error
	if cfg.APIKey, err = read(p.APIKeyFile); err != nil {
		return nil, fmt.Errorf("read platform.api_key_file: %w", err)
	}
	if cfg.SecretKey, err = read(p.SecretKeyFile); err != nil {
		return nil, fmt.Errorf("read platform.secret_key_file: %w", err)
	}
	if p.CAFile != "" {
		if cfg.CA, err = config.LoadPlatformFile(p.CAFile, false); err != nil {
			return nil, fmt.Errorf("read platform.ca_file: %w", err)
		}
		if len(cfg.CA) == 0 { // The client would trust the system's CAs instead.
			return nil, fmt.Errorf("platform.ca_file %s is empty", p.CAFile)
		}
	}
	client, err := cloudstack.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("set up the CloudStack client: %w", err)
	}
	return client, nil
}

package main

import (
	"fmt"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// openStores prepares a child process for each store, and returns how to end them.
func openStores(cfg *config.Config) (devices []storagebeat.Device, closeAll func(), err error) {
	var children []*storagebeat.Child
	closeAll = func() {
		for _, c := range children {
			_ = c.Close()
		}
	}
	for _, s := range cfg.Heartbeat.Stores {
		child, err := storagebeat.NewChild(storagebeat.ChildConfig{
			Command: []string{"/proc/self/exe", storeChild}, Type: s.Type, Path: s.Place(), Options: s.Options(), Cluster: cfg.Cluster, Timeout: cfg.Heartbeat.IOTimeout,
		})
		if err != nil {
			closeAll()
			return nil, nil, fmt.Errorf("store %s: %w", s.Name, err)
		}
		children, devices = append(children, child), append(devices, child)
	}
	return devices, closeAll, nil
}

package main

import (
	"context"
	"log/slog"
	"os"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/helper"
	"github.com/haven-ha/haven/internal/daemon/service"
)

// reloadOnSignal reloads the password and the certificates at each signal, until ctx ends. If a file
// cannot be read, its previous content stays in use. Other local keys need a restart of the helper.
func reloadOnSignal(ctx context.Context, signals <-chan os.Signal, web *helper.Server, password *config.SecretFile, certs *certificates, log *slog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-signals:
		}
		service.Notify(log, service.Reloading())
		if web.RequiresPassword() {
			changed, err := password.Reload()
			if err != nil {
				log.Error("cannot reload the password; keeping the previous one", "error", err)
			} else if text, err := password.Text(); err == nil {
				web.SetPassword(text)
			}
			log.Info("reloaded", "password_changed", changed)
		}
		if !certs.plain {
			certs.reload()
		}
		service.Notify(log, service.Ready)
	}
}

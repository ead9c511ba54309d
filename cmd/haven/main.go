// Haven is the operator's tool of a Haven cluster.
package main

import (
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/stores"
	buildversion "github.com/haven-ha/haven/internal/daemon/version"
	"github.com/haven-ha/haven/storagebeat"
)

// version is set by the linker in a release build.
var version string

// storeChild is the hidden argument of a store's child process.
const storeChild = "store-child"

func main() {
	if len(os.Args) > 1 && os.Args[1] == storeChild {
		os.Exit(storagebeat.ChildMain(os.Args[2:], os.Stdin, os.Stdout, stores.Types()...))
	}
	os.Exit(run())
}

func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return cli.Run(ctx, cli.Env{
		Args: os.Args[1:], Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Getenv: os.Getenv, Now: time.Now,
		Hostname: os.Hostname, Version: buildversion.Of(version), StoreChild: []string{"/proc/self/exe", storeChild}, Agent: havend(),
		Terminal: cli.NewTerminal(os.Stdin, os.Stderr), Width: cli.TerminalWidth(os.Stdout),
		ConfigOptions: []config.Option{config.WithStoreTypes(stores.SupportedTypeNames()...)},
	})
}

// havend finds the agent's program: beside this one, or where packages put it.
func havend() string {
	if own, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(own), "havend")
		if _, err := os.Stat(beside); err == nil {
			return beside
		}
	}
	return "/usr/sbin/havend"
}

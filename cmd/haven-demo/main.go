// Haven-demo runs a Haven cluster of simulated hosts on one Linux machine, with the
// dashboard. It needs no root, no KVM and no network but loopback.
//
//	go install github.com/haven-ha/haven/cmd/haven-demo@latest
//	haven-demo            # break hosts on the dashboard
//	haven-demo --script   # play three failures in the terminal
package main

import (
	"os"

	"github.com/haven-ha/haven/internal/testkit/demo"
)

func main() { os.Exit(demo.Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr)) }

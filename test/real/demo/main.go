// Demo is the same program as cmd/haven-demo.
package main

import (
	"os"

	"github.com/haven-ha/haven/internal/testkit/demo"
)

func main() { os.Exit(demo.Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr)) }

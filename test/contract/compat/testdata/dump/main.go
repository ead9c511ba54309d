// Dump prints the commands and flags of haven, and the kinds of notifications. The test
// builds it inside the former version too, so it may use only what that one has.
package main

import (
	"fmt"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/notify"
)

func main() {
	printCommand(cli.Manual())
	for kind := range notify.NewCatalogue() {
		fmt.Println("notification", kind)
	}
}

func printCommand(v cli.Verb) {
	fmt.Println("command", v.Path)
	for _, f := range append(v.Flags, v.Common...) {
		if f.Value == "" {
			fmt.Printf("flag %s --%s\n", v.Path, f.Name)
		} else {
			fmt.Printf("flag %s --%s VALUE\n", v.Path, f.Name)
		}
		if f.Short != "" {
			fmt.Printf("flag %s -%s is --%s\n", v.Path, f.Short, f.Name)
		}
	}
	for _, sub := range v.Verbs {
		printCommand(sub)
	}
}

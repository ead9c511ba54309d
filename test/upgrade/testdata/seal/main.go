// Seal prints the sealed copy of the TPM state in a directory: seal VM KEY DIRECTORY.
// The test builds it inside an earlier version.
package main

import (
	"context"
	"log"
	"os"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
)

func main() {
	state, err := new(firmware.Store).Capture(context.Background(), firmware.Location{TPMDir: os.Args[3]})
	if err != nil {
		log.Fatal(err)
	}
	sealed, err := firmware.Keys{[]byte(os.Args[2])}.Seal(haven.VMID(os.Args[1]), state)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := os.Stdout.Write(sealed.Data); err != nil {
		log.Fatal(err)
	}
}

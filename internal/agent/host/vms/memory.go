package vms

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/haven-ha/haven"
)

// During a live migration, the guest's memory travels over a separate connection between the two agents, which
// links the source's QEMU to the target's. This connection is opened before libvirt begins the migration. When the
// first byte arrives, the target's agent connects to its QEMU and answers with an empty line. Until that answer,
// the source can still fall back to sending the memory through the connection to libvirt.

// memoryAccepted is the answer to a hello that names a socket.
const memoryAccepted = "memory"

// SendMemory carries a QEMU's migration stream to the target's agent, and closes both connections.
// It reports whether the stream began and the target's QEMU was reached.
func SendMemory(ctx context.Context, qemu, target net.Conn) (reached bool) {
	closeBoth := func() { _, _ = qemu.Close(), target.Close() }
	defer closeBoth()
	defer context.AfterFunc(ctx, closeBoth)()
	if _, err := io.CopyN(target, qemu, 1); err != nil {
		return false
	}
	timeout := time.AfterFunc(helloTimeout, closeBoth)
	refusal, err := readLine(target)
	if !timeout.Stop() || err != nil || refusal != "" {
		return false
	}
	CopyBothWays(ctx, qemu, target)
	return true
}

// receiveMemory connects a source to the incoming QEMU for as long as the migration is in the ledger.
func (mg *Migrations) receiveMemory(ctx context.Context, conn net.Conn, h hello, from haven.HostID) error {
	if mg.d.Hypervisor == nil {
		return refuse(conn, errors.New("this host cannot receive migrations"))
	}
	preparing, prepared := context.WithTimeout(ctx, helloTimeout/2) // The refusal must arrive in time.
	defer prepared()
	if err := mg.confirm(preparing, h.VM, h.N, from); err != nil {
		return refuse(conn, err)
	}
	dial, release, err := mg.d.Migrator.ReceiveMemory(preparing, h.Socket)
	if err != nil {
		return refuse(conn, err)
	}
	defer release()
	if err := answerHello(conn, memoryAccepted); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	mg.d.Tasks.Go(func() { mg.watchMigration(ctx, cancel, h, from) })

	var first [1]byte
	if _, err := io.ReadFull(conn, first[:]); err != nil {
		return err
	}
	qemu, err := dial(ctx)
	if err != nil {
		return refuse(conn, err)
	}
	defer func() { _ = qemu.Close() }()
	if _, err := qemu.Write(first[:]); err != nil {
		return refuse(conn, err)
	}
	if err := answerHello(conn, ""); err != nil {
		return err
	}
	CopyBothWays(ctx, conn, qemu)
	return nil
}

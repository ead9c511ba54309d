//go:build !linux

package pace

import "net"

func queueOf(net.Conn) sendQueue { return nil }

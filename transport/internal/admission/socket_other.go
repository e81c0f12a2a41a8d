//go:build !linux

package admission

import (
	"io"
	"net"
)

func writeQueued(c net.Conn, q *queue, p []byte) (int, error) { return writeInTurn(c, q, p) }

func sendFileQueued(net.Conn, *queue, io.Reader) (n int64, handled bool, err error) {
	return 0, false, nil
}

func peerClosed(net.Conn) bool { return false }

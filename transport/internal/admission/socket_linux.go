package admission

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxWrite limits one system call, and so the time for which a download holds a slot.
const maxWrite = 1 << 20

// rawSocket returns nil unless c is a TCP connection.
func rawSocket(c net.Conn) syscall.RawConn {
	if tcp, ok := c.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}

// send repeats a non-blocking write until size bytes are sent. It holds a slot during each call, and
// none while the socket's buffer is full.
func send(socket syscall.RawConn, q *queue, size int64, write func(fd int, offset, n int64) (int, error)) (sent int64, err error) {
	for sent < size {
		var n int
		var writeErr error
		waitErr := socket.Write(func(fd uintptr) bool {
			q.resume()
			defer q.release()
			n, writeErr = write(int(fd), sent, min(size-sent, maxWrite))
			return !errors.Is(writeErr, unix.EAGAIN)
		})
		switch err := cmp.Or(waitErr, writeErr); {
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return sent, err
		case n == 0:
			return sent, io.ErrUnexpectedEOF
		}
		sent += int64(n)
	}
	return sent, nil
}

func writeQueued(c net.Conn, q *queue, p []byte) (int, error) {
	socket := rawSocket(c)
	if socket == nil {
		return writeInTurn(c, q, p)
	}
	n, err := send(socket, q, int64(len(p)), func(fd int, offset, n int64) (int, error) { return unix.Write(fd, p[offset:offset+n]) })
	return int(n), err
}

// sendFileQueued handles what io.CopyN passes for a section of a file. Unlike package net, it does
// not use the file's position, so all downloads can share one descriptor.
func sendFileQueued(c net.Conn, q *queue, r io.Reader) (sent int64, handled bool, err error) {
	socket := rawSocket(c)
	limited, ok := r.(*io.LimitedReader)
	if !ok || socket == nil {
		return 0, false, nil
	}
	section, ok := limited.R.(*io.SectionReader)
	if !ok {
		return 0, false, nil
	}
	outer, base, size := section.Outer()
	file, ok := outer.(*os.File)
	if !ok {
		return 0, false, nil
	}
	source, err := file.SyscallConn()
	position, seekErr := section.Seek(0, io.SeekCurrent)
	if err := cmp.Or(err, seekErr); err != nil {
		return 0, true, err
	}
	sent, err = send(socket, q, min(limited.N, size-position), func(fd int, offset, n int64) (written int, err error) {
		offset += base + position
		closed := source.Control(func(in uintptr) { written, err = unix.Sendfile(fd, int(in), &offset, int(n)) })
		return written, cmp.Or(closed, err)
	})
	if sent == 0 && (errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported)) {
		return 0, false, nil // the file system does not support sendfile
	}
	limited.N -= sent
	_, seekErr = section.Seek(sent, io.SeekCurrent)
	return sent, true, cmp.Or(err, seekErr)
}

// peerClosed reports whether the client has closed the connection, even if data remains unread.
func peerClosed(c net.Conn) (closed bool) {
	socket := rawSocket(c)
	if socket == nil {
		return false
	}
	err := socket.Control(func(fd uintptr) {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		closed = err == nil && n > 0
	})
	return closed || err != nil
}

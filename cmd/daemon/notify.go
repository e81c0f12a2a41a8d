package daemon

import (
	"fmt"
	"log/slog"
	"net"
	"os"
)

// Notify reports the status of the service to systemd (sd_notify(3)). Without systemd it does
// nothing.
func Notify(state string) error {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return nil
	}
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	defer c.Close()
	if _, err := c.Write([]byte(state)); err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	return nil
}

func notify(log *slog.Logger, state string) {
	if err := Notify(state); err != nil {
		log.Warn("notify the service manager", "err", err)
	}
}

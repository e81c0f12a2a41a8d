package daemon

import (
	"context"
	"net/http"
	"time"
)

// consoleSessions implements console.Sessions with the API, which is created after the console.
type consoleSessions struct{ d *Daemon }

func (c consoleSessions) Session(ctx context.Context, remote, token string, index uint64) (time.Time, error) {
	return c.d.api.Session(ctx, remote, token, index)
}

func (c consoleSessions) EndSession(r *http.Request, token string) error {
	return c.d.api.EndSession(r, token)
}
